"""Print what the installed ralnode offers to scripts, one subject a line: `subject<TAB>fact fact …`.

Flags, settings and control commands come from the program's tables; exit codes, JSON keys with their types, routes and
metrics from one scenario against a real node on loopback. Record a release with the Python it is installed in:

    RELEASE/bin/python -P tests/support/releases/script_surface.py > tests/compat/scripts/COMMIT.txt

Steps that a release does not know fail there and are left out. So only add steps; an edited one no longer matches.
"""

import contextlib
import dataclasses
import http.client
import importlib
import importlib.metadata
import importlib.util
import io
import json
import os
import random
import re
import shlex
import socket
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from pathlib import Path

import typer.main

from ralnode.cli.arguments import CommandLine
from ralnode.cli.assembly import build
from ralnode.cli.main import main

CONFIG = """
[node]
name = "attic"
data_dir = "{folder}/data"
capacity = "200MB"
disk_floor = "1MB"
copies = 1
listen_host = "127.0.0.1"
transport_port = 0
gossip_port = 0
page_port = {page}
[use]
discovery = ["static"]
gateway = ["ipfs", "pinning"]
[gateway.ipfs]
port = {ipfs}
tls_port = 0
[gateway.pinning]
port = {pinning}
origins = "none"
client_port = 0
"""

# A step is `ralnode ARGUMENTS`, or `SERVER METHOD TARGET [BODY]`. With `!` its failure is recorded, too.
# `=> NAME KEY…` keeps the first of these keys of the answer as $NAME. A command finds a password on its standard input.
# After `hint_peer` the node waits for that peer and activates no feature, so the first use of each comes before it.
SCENARIO = """
ralnode add film.bin => FILE root
ralnode add album
ralnode add --link linked.txt
ralnode add a.txt b.txt c.txt d.txt e.txt f.txt --copies 1 --priority 1
ralnode cid album => FOLDER cid root
ralnode cid b.txt => B cid root
ralnode cid c.txt => C cid root
ralnode cid d.txt => D cid root
settle
ralnode status
ralnode nodes
ralnode ls
ralnode ls album
ralnode ls $FOLDER
ralnode ls --cid album
ralnode show film.bin
ralnode log film.bin
ralnode sources
ralnode sources list
ralnode sources show album
ralnode sources show $FILE
ralnode sources show $FOLDER
! ralnode get nothing
! ralnode rm --yes nothing
! ralnode add nothing
! ralnode status --nonsense
! ralnode status --node nobody
! ralnode capacity nonsense
! ralnode capacity 1kB
! ralnode drain --yes
! ralnode plan --why film.bin 99
ralnode get film.bin -o got.bin
! ralnode get film.bin -o got.bin
ralnode get $FOLDER -o got
ralnode cat $FOLDER/one.txt
ralnode export film.bin -o film.car
ralnode export --all -o all.car
ralnode plan
ralnode plan --why film.bin 1
ralnode plan --why $FILE 1
ralnode plan --why album 1
ralnode plan simulate --planner rendezvous
ralnode plan simulate --planner rendezvous --nodes 4GB,2GB@cellar,2GB --blocks 200 --lose 1 --grow 1
ralnode plan simulate --planner rendezvous --nodes 4GB*2 --blocks 200 --sources 1GB:2 --rounds 5
ralnode plan simulate --planner rendezvous --nodes 4GB*2 --blocks 200 --files 1GB:2
ralnode plan simulate --planner rendezvous --nodes pool.json --blocks 200 --out plans.svg
ralnode capacity
ralnode capacity 300MB
ralnode drain --state
ralnode drain --undo
ralnode verify
ralnode leftovers
ralnode leftovers --delete --all --older-than 24 --yes
ralnode invite
ralnode invite --qr
ralnode share
ralnode plugins
ralnode plugins new planner mine --into mine
ralnode version
ralnode token add admin --scope admin --scope view --scope add --scope metrics => TOKEN secret token
ralnode token add spare
ralnode token list
ralnode token remove spare
ralnode login-link
ralnode backup -o backup.tar
socket GET /v1/watch
socket GET /v1/list?ref=film.bin
socket GET /v1/read?ref=a.txt&offset=1&length=1
socket GET /v1/export?ref=a.txt
socket POST /v1/command/help
socket POST /v1/command/status
socket POST /v1/command/sources
socket POST /v1/command/source {"source":"film.bin"}
socket POST /v1/command/list {"path":"album"}
socket POST /v1/command/find {"path":"","words":"one"}
socket POST /v1/command/copies {"path":"album"}
socket POST /v1/command/config
socket POST /v1/command/events {"limit":5}
socket POST /v1/command/metrics
socket POST /v1/command/plan_view
socket POST /v1/command/plan_why {"source":"film.bin","index":0}
socket POST /v1/command/leftovers {"action":"look"}
socket POST /v1/command/foresee {"action":"remove","source":"$FILE"}
socket POST /v1/command/foresee {"action":"stop","away_minutes":5}
socket POST /v1/command/foresee {"action":"undrain"}
socket POST /v1/command/preview {"action":"stop"}
ralnode link add album --password-stdin
ralnode user add parent --admin --password-stdin
ralnode plan regroup --dry-run
ralnode plan regroup --yes
ralnode plan use random --force --dry-run
ralnode plan use random --force --yes
! ralnode plan use nothing --yes
page POST /api/v1/actions/planner {"name":"rendezvous","dry_run":true}
page POST /api/v1/actions/planner {"name":"rendezvous"}
ralnode smb large-streams
socket POST /v1/command/smb_register {"public_key":"$SMB_KEY"}
socket POST /v1/command/smb_accounts
socket POST /v1/command/smb_withdraw
settle
socket POST /v1/command/hint_peer {"addresses":["127.0.0.1:$IPFS_PORT"]}
socket POST /v1/command/page {"action":"add_token","name":"other","scopes":["view"],"days":1}
socket POST /v1/command/page {"action":"remove_token","name":"other"}
page GET /healthz
page GET /readyz
page GET /metrics
page GET /sign-in
page GET /account
page GET /account/keys
page GET /files/album
page GET /machines
page GET /machines/add
page GET /details
page GET /trash
page GET /why/film.bin?index=0
page GET /live?tab=files
page GET /dashboard?q=film
page GET /dashboard/live
page GET /dashboard/source/$FILE
page GET /dashboard/why?source=$FILE&index=0
page GET /dashboard/events.json
page GET /dashboard/events.csv
page GET /dashboard/events.txt
page GET /content/$FILE
page GET /content/$FOLDER?format=tar
page GET /api/v1/content/$FOLDER/one.txt
page GET /api/v1/content/album/one.txt
page GET /api/v1/status
page GET /api/v1/me
page GET /api/v1/plan
page GET /api/v1/events
page GET /api/v1/events?format=text
page GET /api/v1/sources/$FILE
page GET /api/v1/sources/$FILE/why?index=0
! page GET /api/v1/sources/nothing
page GET /api/v1/files/album
page GET /api/v1/files/film.bin
page GET /api/v1/versions/film.bin
page GET /api/v1/why/film.bin?index=0
page GET /api/v1/upload?name=up.txt&size=2&mtime_ms=1
page PUT /api/v1/upload?name=up.txt&size=2&mtime_ms=1&offset=0 up
page POST /api/v1/actions/stop {"node":"attic","dry_run":true}
page POST /api/v1/actions/capacity {"node":"attic","capacity":"400MB"}
page POST /api/v1/actions/undrain {"node":"attic"}
page POST /api/v1/actions/scrub {"node":"attic","do":"start"}
page POST /api/v1/actions/remove {"source":"$D","dry_run":true}
page POST /api/v1/actions/remove {"source":"$D","typed":"d.txt"}
page POST /api/v1/actions/remove {"path":"e.txt"}
page GET /api/v1/trash
ipfs GET /ipfs/$FILE
ipfs GET /ipfs/$FILE?format=raw
ipfs GET /ipfs/$FILE?format=car
ipfs GET /ipfs/$FOLDER/one.txt
ipfs GET /ipfs/$FOLDER?format=tar
ipfs GET /routing/v1/providers/$FILE
pinning POST /pins {"cid":"$FILE","name":"pinned"} => PIN requestid
pinning GET /pins?status=queued,pinning,pinned
pinning GET /pins/$PIN
pinning DELETE /pins/$PIN
ralnode rm --yes a.txt
ralnode rm --yes $B
socket POST /v1/command/rm {"source":"$C"}
ralnode ls --deleted
ralnode undelete a.txt
ralnode mv f.txt g.txt
ralnode rm --trash --yes
ralnode import film.car --name imported
ralnode add --from http://127.0.0.1:$IPFS_PORT $FOLDER --name pulled
socket POST /v1/add-path?path=$HOME/pool.json
ralnode sources generate album -o album.json
ralnode sources import album.json --folder album
ralnode set album --copies 1 --priority 2 --keep 90d --quota 50MB --sync
ralnode set album/one.txt --priority 3
ralnode set album
ralnode set album --inherit sync
ralnode set backups --keep 7d --quota 1kB --create
! ralnode add film.bin --to backups
! ralnode set nothing --copies 1
ralnode add album --name second --exclude two.txt --checksum --wait
ralnode add a.txt --to second --keep-both
ralnode add moved.txt --to second --move
ralnode rm second/one.txt
ralnode ls --deleted second
ralnode log second
ralnode show second
ralnode ls -R second
ralnode ls --damaged
ralnode du
ralnode du second --depth 2
ralnode find *.txt
ralnode find * second --type file --smaller 1MB
! ralnode find nothing
page GET /api/v1/trash/second
ralnode undelete second/one.txt
ralnode rm second/a.txt
ralnode rm --trash --yes second
ralnode key add restic --scope write --folder backups
ralnode key list
ralnode key remove restic
! ralnode key remove nobody
ralnode link add album --expires 2h => LINK id
ralnode link list
page GET /account/links
ralnode link remove $LINK
! ralnode link add nothing
ralnode watch add camera --to phone --exclude *.tmp --no-hidden
settle
ralnode watch list
ralnode watch left-out --all
page GET /watched
socket POST /v1/folders/list
ralnode watch remove camera --force
! ralnode watch remove camera
ralnode notify add http://127.0.0.1:$PAGE_PORT/healthz => TARGET id
ralnode notify list
! ralnode notify test
ralnode notify remove $TARGET
! ralnode notify add nonsense
ralnode offsite expect 10d
ralnode offsite
socket POST /v1/command/offsite {"action":"show"}
socket POST /v1/command/nodes
socket POST /v1/command/entries
socket POST /v1/command/walk {"path":"album"}
socket POST /v1/command/usage {"path":"album","depth":1}
socket POST /v1/command/show {"path":"album"}
socket POST /v1/command/log {"path":"album"}
socket POST /v1/command/damaged
socket POST /v1/command/left_out
socket POST /v1/command/preview_set {"path":"album","settings":{"priority":1}}
page POST /api/v1/actions/set {"path":"second","priority":"4"}
page POST /api/v1/actions/move {"path":"second","new":"third"}
page POST /api/v1/actions/undelete {"path":"third/a.txt","dry_run":true}
page POST /api/v1/actions/empty {"path":"third","dry_run":true}
page POST /api/v1/actions/share {"readers":"members"}
page GET /api/v1/damaged
page GET /api/v1/files
page GET /api/v1/status?entries_limit=2&entries_offset=1
page GET /damaged
page GET /settings/album
ralnode add album --name fourth --no-ralignore
ralnode cid album --no-ralignore
ralnode clock
ralnode clock --confirm --yes
ralnode storage
! ralnode storage nonsense
! ralnode key add never --scope read --days 1
! ralnode add album --exclude [
ralnode key add camera --scope add
ralnode smb list
! ralnode smb remove
socket POST /v1/mount
socket POST /v1/command/uploads
socket POST /v1/command/usage_history
page GET /api/v1/usage
page GET /api/v1/content/album?zip
page POST /api/v1/actions/restart {"node":"attic","dry_run":true}
ralnode rm --uploads --yes
ralnode user add teen --write home/teen --read album --password-stdin
! ralnode user add teen --password-stdin
ralnode user set teen --write homework --revoke album --password-stdin
ralnode user list
socket POST /v1/command/token {"action":"add","name":"phone","scopes":["write"],"folder":"home/teen","user":"teen"}
socket POST /v1/command/link_add {"path":"home/teen","user":"teen"}
socket POST /v1/command/link_list {"user":"teen"}
socket POST /v1/command/user_list
page GET /account/users
page GET /account/users/teen
ralnode user reset teen
! ralnode user reset nobody
ralnode mv homework schoolwork --dry-run
ralnode mv homework schoolwork --erase-history --yes
ralnode mv schoolwork homework --leave-rights --yes
ralnode user remove teen
! ralnode user remove nobody
ralnode address
! ralnode address set attic
ralnode address off --yes
ralnode https
! ralnode https enable --yes
! ralnode https root
ralnode https disable --yes
ralnode smart
ralnode smart --dismiss
ralnode unstored
ralnode unstored --dismiss
ralnode manual
ralnode manual folders#quotas
ralnode manual --search quota
! ralnode manual nothing
ralnode plan simulate --planner rendezvous --nodes 4GB*4 --blocks 200 --files 100MB*10 --lose 2
socket POST /v1/command/planners
socket POST /v1/command/plan_groups
socket POST /v1/command/offsite.restore {"action":"begin","snapshot":"4f2a91c0","merges":true}
ralnode offsite restore --give-up --yes
socket POST /v1/command/offsite.restore {"action":"begin","snapshot":"4f2a91c0","merges":true,"untagged":true}
ralnode offsite restore --yes --give-up
socket POST /v1/command/offsite.pool
socket POST /v1/command/offsite.pool {"ids":["pool-lost"]}
! socket POST /v1/command/offsite.pool {"ids":["nonsense"]}
socket POST /v1/command/offsite {"action":"work"} => BEGAN running_unix_ms
socket POST /v1/command/offsite {"action":"succeed","began_unix_ms":$BEGAN}
ralnode offsite export-env exported.env
! ralnode offsite restic --node cellar -- snapshots
! ralnode get film.bin@3M
page GET /api/v1/upload?name=receipt.txt&size=2&id=first
page PUT /api/v1/upload?name=receipt.txt&size=2&id=first up
page GET /api/v1/upload?name=receipt.txt&size=2&id=first&since_ms=1
socket POST /v1/command/offsite.snapshots {"unix_ms":$BEGAN}
socket POST /v1/command/offsite.snapshots
! socket POST /v1/command/offsite.snapshots {"unix_ms":-1}
socket POST /v1/command/preview {"action":"disk","capacity_bytes":1000000000}
! socket POST /v1/command/preview {"action":"disk"}
ralnode capacity 500MB
ralnode add b.txt --name erased.txt
ralnode rm --now --yes erased.txt
ralnode rm --yes --trash
! ralnode mount mnt --hard-links nonsense
page GET /dashboard
page GET /manual
page GET /manual/connecting
page GET /notifications
! page GET /certificate.crt
! page GET /sign-in/reset?code=wrong
settle
page GET /safez
ralnode status --check
ralnode offsite off
ralnode stop --away 5 --no-wait
wait
! ralnode status --debug
ralnode rebuild-index
ralnode restore backup.tar --data restored
ralnode move-data restored relocated
! ralnode status --check --debug
"""
MAPPINGS = {"stored", "wanted", "labels", "params"}
"""JSON objects whose keys are data."""
SECONDS_MAX = 120
MOVED = {
    "settings.plugins": "ralnode.core.plugins.host",
    "settings.plugin_find": "ralnode.core.plugins.finder",
    "settings.config": "ralnode.core.config.effective",
    "commands.registry": "ralnode.control.commands.registry",
}


def internal(module):
    """Import an internal module by its name in release 0.2.0, from wherever the installed version has it."""
    if module in MOVED and importlib.util.find_spec("ralnode.engine"):
        return importlib.import_module(MOVED[module])
    if importlib.util.find_spec("ralnode.node"):
        return importlib.import_module(f"ralnode.node.{module}")
    return importlib.import_module(f"ralnode.host.{module.removeprefix('settings.')}")


def record_flags(facts, name, command):
    options = [each for each in command.params if each.param_type_name == "option"]
    facts[f"flags {name}"] |= {flag for each in options for flag in (*each.opts, *each.secondary_opts)}
    facts[f"flags {name}"] |= {f"ARGUMENT{number + 1}" for number in range(len(command.params) - len(options))}
    for word, inner in getattr(command, "commands", {}).items():
        record_flags(facts, f"{name} {word}", inner)


def record_tables(facts):
    os.environ["_RALNODE_COMPLETE"] = "every command"
    record_flags(facts, "ralnode", typer.main.get_command(build(CommandLine((), ()))))
    del os.environ["_RALNODE_COMPLETE"]
    plugins = internal("settings.plugins").load(internal("settings.plugin_find").Where(os.environ, ()))
    if importlib.util.find_spec("ralnode.engine"):
        internal("assembly")  # declares the commands of release 5bd0c8b
    registry = internal("commands.registry")
    commands = registry.all_commands(plugins) if hasattr(registry, "all_commands") else registry.COMMANDS
    for name, command in commands.items():
        facts[f"command {name}"] |= {each.name for each in dataclasses.fields(command.params)}
        facts[f"command {name}"] |= {f"+{origin}" for origin in ("from_peer", "from_page") if getattr(command, origin)}
    for spec in internal(
        "metrics.table" if importlib.util.find_spec("ralnode.node") else "metering.table"
    ).SPECS.values():
        facts[f"metric {spec.name}"] |= {spec.kind, f"{{{','.join(sorted(spec.labels))}}}"}
    config = internal("settings.config")
    facts["environment"] |= {*config.ALIASES, *(config.PREFIX + name for name in config.NOT_OPTIONS)}
    tables = {"node": config.NodeOptions, "use": config.UseOptions}
    for offer in plugins.offers:
        tables[f"{offer.role}.{offer.provider.name}"] = offer.provider.options
    for table, options in tables.items():
        facts[f"settings {table}"] |= {each.name for each in dataclasses.fields(options)}


def shape(value, path=""):
    """Yield `path:type` for every leaf of a JSON value; only `path` for null and for empty containers."""
    if isinstance(value, dict) and value and not path.endswith(".info"):  # a pin's info depends on the moment
        for key, item in value.items():
            yield from shape(item, f"{path}.{'*' if path.rpartition('.')[2] in MAPPINGS else key}")
    elif isinstance(value, list) and value:
        for item in value:
            yield from shape(item, f"{path}[]")
    elif isinstance(value, (dict, list)):
        yield path + ("[]" if isinstance(value, list) else ".")
    else:
        yield path + {bool: ":bool", int: ":num", float: ":num", str: ":str", type(None): ""}[type(value)]


def last_json(text):
    for candidate in (text, *text.splitlines()[-1:]):
        with contextlib.suppress(ValueError):
            return json.loads(candidate)
    return None


def _free_ports():
    """Yield free ports from the range of `waits.free_port`, which a release's Python cannot import."""
    for port in random.SystemRandom().sample(range(12_000, 20_000), 8_000):
        with contextlib.suppress(OSError):
            socket.create_server(("127.0.0.1", port)).close()
            yield port


class Scenario:
    """Runs the steps against one node and collects what they answer."""

    def __init__(self, facts, folder):
        self.facts, self.folder = facts, folder
        self.ports = dict(zip(("page", "ipfs", "pinning"), _free_ports(), strict=False))
        self.variables = {
            "HOME": str(folder),
            "SMB_KEY": "09" + "00" * 31,  # the base point of X25519, which is a valid public key
            **{f"{name.upper()}_PORT": str(port) for name, port in self.ports.items()},
        }

    def run(self):
        Path("ralnode.toml").write_text(CONFIG.format(folder=self.folder, **self.ports))
        Path("album").mkdir()
        Path("camera").mkdir()
        Path("camera/draft.tmp").write_text("excluded")
        Path("film.bin").write_bytes(random.Random(1).randbytes(2_500_000))
        Path("pool.json").write_text('{"nodes": [{"capacity": "4GB", "count": 3}], "sources": [{"size": "1GB"}]}')
        for name in (*"abcdef", "linked", "moved", "album/one", "album/two"):
            Path(f"{name}.txt").write_text(f"this is {name}")
        with subprocess.Popen([sys.executable, "-m", "ralnode", "run"], stdout=sys.stderr) as node:
            try:
                self.settle(node)
                for step in SCENARIO.strip().splitlines():
                    if step == "settle":
                        self.settle(node)
                    elif step == "wait":
                        self.facts["ralnode run"].add(f"exit={node.wait(SECONDS_MAX)}")
                    else:
                        self.take(step)
            finally:
                node.kill()

    def settle(self, node):
        deadline = time.monotonic() + SECONDS_MAX
        while not (self.ralnode("plan")[0] and self.is_idle()):
            assert node.poll() is None, "the node has ended"
            assert time.monotonic() < deadline, "the node did not become healthy"
            time.sleep(0.2)

    def is_idle(self):
        can_watch, _, text = self.ralnode("watch list")
        is_scanned = not can_watch or all(each["state"] == "up to date" for each in last_json(text)["folders"])
        return is_scanned and last_json(self.ralnode("status")[2])["health"] == "healthy"

    def take(self, step):
        subject, _, keep = step.partition(" => ")
        filled = re.sub(r"\$([A-Z_]+)", lambda found: self.variables[found[1]], subject.removeprefix("! "))
        door, _, rest = filled.partition(" ")
        is_ok, outcome, text = self.ralnode(rest) if door == "ralnode" else self.request(door, *rest.split(" ", 2))
        answer = last_json(text)
        if not is_ok and not subject.startswith("!"):
            sys.stderr.write(f"refused: {subject}\t{' '.join(text.split())}\n")
            return
        self.facts[subject] |= {*outcome, *(shape(answer) if answer is not None else ())}
        if command := re.fullmatch(r"socket POST /v1/command/(\w+) (.*)", filled):
            self.facts[f"command {command[1]}"] |= set(json.loads(command[2]))
        if subject == "page GET /metrics":
            self.record_samples(text)
        if keep:
            name, *keys = keep.split()
            self.variables[name] = next(str(answer[key]) for key in keys if key in answer)

    def record_samples(self, text):
        """Note which gauges have samples, and the values of labels that come from a fixed list."""
        for name in re.findall(r"^# TYPE (\w+) gauge", text, re.MULTILINE):
            values = re.findall(rf'^{name}{{(?:state|health|copies|liveness)=("[^"]*")', text, re.MULTILINE)
            self.facts[f"metric {name}"] |= {"sampled", *(value.replace(" ", "_") for value in values)}

    def ralnode(self, arguments):
        out, err = io.TextIOWrapper(io.BytesIO(), "utf-8"), io.StringIO()
        sys.stdin = io.TextIOWrapper(io.BytesIO(b"a long password\n"), "utf-8")
        with contextlib.redirect_stdout(out), contextlib.redirect_stderr(err):
            code = main(shlex.split(arguments if arguments.startswith("cat ") else f"--json {arguments}"))
        out.flush()
        return not code, [f"exit={code}"], err.getvalue() if code else out.buffer.getvalue().decode()

    def request(self, server, method, target, body=None):
        headers = {"Content-Type": "application/json"}
        if server == "socket":
            connection = http.client.HTTPConnection("localhost")
            connection.sock = socket.socket(socket.AF_UNIX)
            connection.sock.settimeout(SECONDS_MAX)
            connection.sock.connect(str(self.folder / "s"))
        else:
            connection = http.client.HTTPConnection("127.0.0.1", self.ports[server], SECONDS_MAX)
            token = Path("data/pinning.token").read_text().strip() if server == "pinning" else self.variables["TOKEN"]
            headers["Authorization"] = f"Bearer {token}"
        with contextlib.closing(connection):
            connection.request(method, target, body, headers)
            response = connection.getresponse()
            kind = response.headers.get_content_type()
            is_endless = target == "/v1/watch" or kind == "text/event-stream"
            text = (response.readline() if is_endless else response.read()).decode(errors="replace")
        if response.status == 302:
            return self.request(server, "GET", response.headers["Location"])
        return response.status < 400, [f"status={response.status}", kind], text


def record():
    facts = defaultdict(set)
    with tempfile.TemporaryDirectory(prefix="ral") as name, contextlib.chdir(name):
        for variable in [each for each in os.environ if each.startswith(("RALNODE_", "XNODE_", "XDG_"))]:
            del os.environ[variable]
        os.environ.update(HOME=name, RALNODE_CONFIG=f"{name}/ralnode.toml", RALNODE_SOCKET=f"{name}/s")
        record_tables(facts)
        Scenario(facts, Path(name)).run()
    return "".join(f"{subject}\t{' '.join(sorted(facts[subject]))}".rstrip() + "\n" for subject in sorted(facts))


if __name__ == "__main__":
    sys.stdout.write(record())
