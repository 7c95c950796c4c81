"""A machine that runs the manual's recipes for mounts as they are printed, in a network with no way out.

Scripts stand in for sudo and Docker. A container is a mount namespace with the mounts that a runtime makes for a volume.
"""

import shlex

from interop.recipes import filled, recipe
from services.unit_machines import SYSTEMCTL, UnitMachine

_SET_UP = """
mount --make-shared /mnt  # as under systemd
mkdir /etc/systemd/system/multi-user.target.wants
ip link set lo up
ip link add name eth0 type veth peer name veth0
ip address add 10.78.0.1/24 dev eth0
ip link set veth0 up
ip link set eth0 up
"""
_SUDO = """
[ "$1" = -u ] || exec "$@"
user=$2
shift 2
exec setpriv --reuid="$user" --regid="$(id -g "$user")" --init-groups "$@"
"""
_DOCKER = """
set -e
[ "$1 $2 $3" = 'run --detach --volume' ]
IFS=:
set -- $4
unshare --mount --propagation slave sh -ec '
    mount --rbind "$1" "$2"
    case ,$3, in *,rslave,*) ;; *) mount --make-rprivate "$2" ;; esac
    case ,$3, in *,ro,*) mount -i -o remount,bind,ro "$2" ;; esac
    umount --lazy /mnt
    tail -f /dev/null >/dev/null 2>&1 &
    echo $!
' sh "$@"
"""


class RecipeMachine(UnitMachine):
    """The machine, as a context manager. Its mounts guard their mount points, as they do under systemd."""

    NAMESPACES = (*UnitMachine.NAMESPACES, "--net")

    def _set_up(self):
        self.folder.chmod(0o755)
        self.run("sh", "-ec", _SET_UP)
        self.write_program("systemctl", f"export NOTIFY_SOCKET=/run/notify\n{SYSTEMCTL}")
        self.write_program("ralnode", f'exec {shlex.join(map(str, self._program))} "$@"')
        self.write_program("sudo", _SUDO)
        self.write_program("docker", _DOCKER)

    def follow(self, name, **words):
        """Run a recipe with these words for its capitals, and return all that it prints."""
        script = filled("\n".join(recipe(name)), **words)
        return self.run("bash", "-eo", "pipefail", "-c", script)

    def start_container(self):
        """Start the manual's container. Return a function that runs a program in it, and returns output and errors."""
        pid = int(self.follow("container"))
        return lambda *words: self.run("nsenter", f"-t{pid}", "--mount", *words, check=False)
