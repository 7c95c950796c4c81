# Sourced by systemd-test: a reader runs with the unit of release 0.3.0, under which it cannot confine itself on Debian 13.
# Its log, `watch add` and `doctor` say so, and an upgrade mends it, by `ralnode install` and by the package.
# Both kinds of upgrade also try the drop-in plugins, with the rights of the node.
reader_of_0_3_0() { # UNIT PROGRAM: writes that release's unit, and has the reader run with it
    git show 6f10d071:systemd/ralnode-reader.service >"$place/unit"
    sed "s|/usr/bin/ralnode|$2|" "$place/unit" | into "$here" "$1"
    on "$here" sh -ec "chmod 0644 $1; systemctl daemon-reload; systemctl reset-failed; systemctl restart ralnode-reader"
    must "with the unit of 0.3.0, doctor finds that the reader fails" says 'cannot confine itself' on "$here" ralnode doctor --json
}
watch_works() { # NAME: of a new folder with a private file
    as_user anna sh -c "umask 077; mkdir ~/$1; echo $1 >~/$1/private"
    by_sudo ralnode watch add "/home/anna/$1" && until_true "$patience" says "$1" on "$here" ralnode cat "$1/private"
}
as_earlier_build() { on "$here" sh -c 'echo "0.0.9 2026-01-01T00:00:00Z" >/opt/ralnode/_internal/share/build'; }
own_unit=/etc/systemd/system/ralnode-reader.service

debian_tree trixie
boot upgraded; here=$booted
on "$here" useradd --create-home --key HOME_MODE=0700 anna
must "a first installation says how to set up a pool" says 'make a pool' on "$here" /root/trial install --now
reader_of_0_3_0 $own_unit /opt/ralnode/ralnode
must "... and so does \`watch add\`" says 'cannot confine itself' by_sudo ralnode watch add /home/anna
must "... and the reader's log" until_true "$patience" says 'cannot become anna' on "$here" journalctl -u ralnode-reader
as_earlier_build
must "an upgrade by \`install --now\`" says 'The service is running' on "$here" /root/trial install --now
must "... still gives the next step to a machine that is alone" grep -q 'make a pool' "$place/said"
must "... and mends the reader" watch_works One

reader_of_0_3_0 $own_unit /opt/ralnode/ralnode
as_earlier_build
on "$here" systemctl stop ralnode
must "the reader outlives its node" on "$here" systemctl is-active --quiet ralnode-reader
must "an upgrade while the node is stopped" says 'restart the reader' on "$here" /root/trial install
must "... does not advise enabling a service that is enabled" not grep -q 'systemctl enable' "$place/said"
on "$here" systemctl start ralnode
must "... and mends the reader too" watch_works Two

reader_of_0_3_0 $own_unit /opt/ralnode/ralnode
must "\`install\` of the same build" on "$here" ralnode install
must "... mends it as well" watch_works Three

into "$here" /srv/plugins/ralnode_aged.py <<'PLUGIN'
import os, sys
from ralnode.api import hookimpl
if not open(sys._MEIPASS + "/share/build").read().startswith("0.0.9"):
    raise ImportError(f"root={os.getuid() == 0},home={os.path.exists('/home/anna')}")
@hookimpl
def provide_planner(): return None
PLUGIN
printf '[Service]\nEnvironment=RALNODE_PLUGINS_DIR=/srv/plugins\n' | into "$here" /etc/systemd/system/ralnode.service.d/plugins.conf
on "$here" sh -ec 'chmod -R a+rX /srv/plugins; systemctl daemon-reload'
as_earlier_build
before=$(shown "$here" MainPID)
must "an upgrade tries a plugin in the node's sandbox" says 'root=False,home=False' on "$here" /root/trial install
must "... and keeps the executable that loads it" on "$here" grep -q '^0.0.9' /opt/ralnode/_internal/share/build
must "... and the running node" test "$(shown "$here" MainPID)" = "$before"
must "... with its socket" on "$here" ralnode cat Three/private
must "... and leaves nothing behind" not on "$here" sh -c '{ systemctl --all; ls -A /opt /run/systemd/system; } | grep ralnode-check'
on "$here" sh -ec 'mv /etc/systemd/system/ralnode.service.d/plugins.conf /root; touch /etc/ralnode/attic.toml'
printf '[Service]\nExecStart=\nExecStart=/opt/ralnode/ralnode run --plugins-dir /srv/plugins\n' |
    into "$here" /etc/systemd/system/ralnode@attic.service.d/plugins.conf
on "$here" systemctl daemon-reload
must "a dry run tries the folder on an instance's command line" says 'ralnode@attic.service may need aged' on "$here" /root/trial install --dry-run
on "$here" sh -ec 'rm -r /etc/ralnode/attic.toml /etc/systemd/system/ralnode@attic.service.d; mv /srv/plugins/*.py /etc/ralnode/plugins'

on "$here" ralnode uninstall >/dev/null
installed "$here"
must "the package takes the node over" on "$here" ralnode install --now
reader_of_0_3_0 /lib/systemd/system/ralnode-reader.service /usr/bin/ralnode
must "an upgrade of the package" on "$here" sh -c 'dpkg --force-unsafe-io --force-confold -i /root/ralnode.deb 2>/root/warnings'
must "... names the plugin that it refuses" on "$here" grep -q 'refuses the plugin aged.*root=False' /root/warnings
on "$here" rm /etc/ralnode/plugins/ralnode_aged.py
must "... mends the reader" watch_works Four

printf '[Service]\nCapabilityBoundingSet=~CAP_SYS_CHROOT\n' | into "$here" $own_unit.d/override.conf
on "$here" sh -ec 'systemctl daemon-reload; systemctl reset-failed; systemctl restart ralnode-reader'
must "doctor finds a drop-in that hinders the reader" says 'cannot change its root directory' on "$here" ralnode doctor --json
must "... and gives a command" on "$here" sh -c "$(sed -n 's/.*this release, run: \([^"]*\)".*/\1/p' "$place/said" | head -n 1) 2>&1"
must "... that helps" watch_works Five
switch_off
