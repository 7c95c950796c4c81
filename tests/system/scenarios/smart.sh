# Sourced by systemd-test: the unit that reads the disks' health, as `ralnode install` and the package set it up.
# It sees a made-up disk, and stand-ins for findmnt and smartctl.
disk_answers() { # EXIT_CODE JSON
    printf '%s\n' '#!/bin/sh' "grep ^CapEff /proc/self/status >$reports/rights" "touch /etc/written 2>>$reports/rights" \
        "echo '$2'" "exit $1" | into "$here" /srv/stand-ins/smartctl
    on "$here" chmod +x /srv/stand-ins/smartctl /srv/stand-ins/findmnt
}
soon_says() { until_true "$patience" says "$1" on "$here" env COLUMNS=500 ralnode "$2"; } # TEXT COMMAND
timer_runs() { on "$here" systemctl is-active --quiet ralnode-smart.timer; }
reports=/var/lib/ralnode.smart
passed='{"serial_number": "A1", "smart_status": {"passed": true}}'
failed='{"serial_number": "A1", "smart_status": {"passed": false}}'

boot smart; here=$booted
on "$here" mkdir -p /srv/block/sdz
into "$here" /srv/stand-ins/findmnt <<'END'
#!/bin/sh
/usr/bin/findmnt "$@" | sed 's|"source": "[^"]*"|"source": "/dev/sdz"|'
END
printf '[Service]\nEnvironment=PATH=/srv/stand-ins:/usr/bin\nBindReadOnlyPaths=/srv/block:/sys/class/block\n' |
    into "$here" /etc/systemd/system/ralnode-smart.service.d/stand-ins.conf
disk_answers 0 "$passed"

must "\`install --now\`" on "$here" /root/trial install --now
must "... reads the disk" soon_says 'A1: passed' smart
must "... and starts the timer" timer_runs
must "smartctl has three capabilities" says 0000000000220004 on "$here" cat $reports/rights
must "... and cannot write to the system" says 'Read-only' on "$here" cat $reports/rights
must "the node can change no report" not as_user ralnode test -w $reports -o -w $reports/ralnode.json
must "... and other users can read none" not as_user nobody test -r $reports/ralnode.json

disk_answers 8 "$failed"
printf '[Timer]\nOnUnitInactiveSec=3s\nAccuracySec=1s\n' | into "$here" /run/systemd/system/ralnode-smart.timer.d/quick.conf
on "$here" systemctl daemon-reload
must "the timer finds that the disk fails" soon_says 'disk may fail soon' status
disk_answers 3 '{}'
must "... and later that it sleeps" soon_says 'was asleep' smart
must "... which keeps the warning" soon_says 'disk may fail soon' doctor
on "$here" sh -ec 'rm -r /run/systemd/system/ralnode-smart.timer.d; systemctl daemon-reload'
must "the owner dismisses it" says 'A1: dismissed' on "$here" ralnode smart --dismiss

disk_answers 0 '{"serial_number": "B2", "smart_status": {"passed": true}}'
on "$here" sed -i 's|^#data_dir = .*|data_dir = "/srv/new"|' /etc/ralnode/ralnode.toml
must "the remedy moves the node" on "$here" ralnode install
must "... and the new disk is read at once" soon_says 'B2: passed' smart

on "$here" sh -ec 'systemctl stop ralnode-smart.timer; cd /etc/systemd/system; rm ralnode-smart.timer ralnode-smart.service
    sed -i /smart/d ralnode.service; systemctl daemon-reload
    echo "0.0.9 2026-01-01T00:00:00Z" >/opt/ralnode/_internal/share/build'
must "an upgrade of an installation without these units" on "$here" /root/trial install
must "... starts the timer" timer_runs
must "\`uninstall --purge-data\`" on "$here" ralnode uninstall --purge-data --confirm smart
must "... stops it" not timer_runs
must "... and removes the unit and the reports" not on "$here" test -e $reports -o -e /etc/systemd/system/ralnode-smart.service

disk_answers 8 "$failed"
installed "$here"
must "the package's node starts" on "$here" ralnode install --now
must "... and warns" soon_says 'disk may fail soon' status
on "$here" systemctl stop ralnode-smart.timer
must "an upgrade of the package" on "$here" dpkg --force-unsafe-io --force-confold -i /root/ralnode.deb
must "... starts the timer" timer_runs
must "a purge with the data" on "$here" env RALNODE_PURGE_DATA=yes dpkg --purge ralnode
must "... stops it" not timer_runs
must "... and removes the reports" not on "$here" test -e $reports
switch_off
