# What the guide takes for granted, or lets happen between two commands. Its `meanwhile` and `wait` comments call these functions.
set -e

make_file() { # PATH BYTES: the same content in every run, and no two blocks alike
    mkdir -p "$(dirname "$1")"
    head -c "$2" <(seq -f "$1 %.0f" inf) >"$1"
}
status_says() { [[ $(sudo ralnode status) =~ $1 ]]; }
is_settled() { sudo ralnode status --json | jq -e '.health == "healthy"'; }
has_no_surplus() { # the machines hold less than 175 MB, which is the copies that the guide's 85 MB of files should have
    sudo ralnode status | grep -o '[0-9.]* MB of' | awk '{ sum += $1 } END { exit sum >= 175 }'
}
is_repaired() { # both survivors hold the same amount, which is everything
    [ "$(sudo ralnode status | grep " online " | grep -o "[0-9.]* MB of" | uniq -d | wc -l)" = 1 ]
}

take_photos() {
    make_file Pictures/2026/beach.jpg 4200000
    make_file Pictures/2026/garden.jpg 3800000
    make_file Pictures/2025/snow.jpg 5100000
}
mount_old_nas() {
    sudo install -d -o owner /mnt/old-nas
    cd /mnt/old-nas
    make_file films/wedding.mp4 48000000
    make_file films/first-steps.mp4 21000000
    make_file films/@eaDir/thumbnail 1000
    make_file papers/insurance.pdf 310000
    make_file papers/taxes/2025.pdf 820000
}
fill_syncthing_folder() {
    mkdir -p Sync/.stfolder
    make_file Sync/recipes.txt 2000
    make_file Sync/.stversions/recipes~1.txt 1000
}
install_wiki() {
    make_file wiki/pages.db 400000
    make_file wiki/settings.ini 300
    sudo ralnode add wiki --to apps --wait
}
spoil_wiki() {
    make_file wiki/pages.db 450000
    make_file wiki/pages.db-wal 20000
    sudo ralnode add wiki --to apps --replace --wait
}
mount_second_disk() { # an overlay, because ralnode refuses a disk that it knows to be in memory
    sudo sh -ec 'mkdir /run/disk2 /mnt/disk2; mount -t tmpfs -o size=4T tmpfs /run/disk2; cd /run/disk2; mkdir low up work
        echo "disk2 /mnt/disk2 overlay lowerdir=$PWD/low,upperdir=$PWD/up,workdir=$PWD/work,nofail" >>/etc/fstab
        systemctl daemon-reload; mount /mnt/disk2'
}
pull_cable() { sudo ip link set eth0 down; }
die() {
    pull_cable
    sudo systemctl stop ralnode
}

vpn_key() { printf '%32s' "$1-key" | base64; } # MACHINE
start_vpn() { # a WireGuard tunnel from each machine to each other
    sudo systemd-run --quiet wireguard-go --foreground wg0
    timeout 30 sh -c 'until sudo wg show wg0; do sleep 0.2; done'
    vpn_key "$HOSTNAME" | sudo wg set wg0 listen-port 51820 private-key /dev/stdin
    for peer in nas=10.8.0.1 cellar=10.8.0.3 laptop=10.8.0.4 cabin=10.8.0.5; do
        name=${peer%=*} address=${peer#*=}
        if [ "$name" = "$HOSTNAME" ]; then sudo ip addr add "$address/24" dev wg0; else
            sudo wg set wg0 peer "$(vpn_key "$name" | wg pubkey)" endpoint "$name:51820" allowed-ips "$address"
        fi
    done
    sudo ip link set wg0 up
}
serve_restic() { # stands in for a storage provider
    sudo systemd-run --quiet rclone serve restic --addr :8000 /srv/offsite
}
name_provider() { echo '192.168.1.31 backup.example' | sudo tee -a /etc/hosts; }
paper=http://backup.example:8000/paper/config # the server also carries the owner's paper from one machine to the other
hand_over_paper() {
    sudo tar -C / -c etc/ralnode/offsite.{env,password} | curl -fs --data-binary @- $paper
}
burn() { # nothing leaves the machine any more, but its disk stays for the later chapters
    sudo ip rule add priority 1 blackhole
    sudo systemctl stop ralnode
}
undo_fire() {
    sudo ip rule del priority 1
    sudo systemctl reset-failed ralnode
    sudo systemctl start ralnode
}
start_again_from_paper() {
    name_provider
    sudo ./ralnode install --now
    sudo apt-get install -y restic fuse3
    curl -fs $paper | sudo tar -C /root -x
    sudo ralnode offsite setup rest:http://backup.example:8000/pool --password-file /root/etc/ralnode/offsite.password --yes
}
partner_has_the_old_rights() { # may read papers with the old password, and sees no films
    login='partner:correct horse battery'
    make_file papers/taxes/2025.pdf 820000
    curl --fail --silent --user "$login" --remote-name http://attic:9071/papers/taxes/2025.pdf
    cmp 2025.pdf papers/taxes/2025.pdf
    [ "$(curl -s -o /dev/null -w '%{http_code}' --user "$login" http://attic:9071/films/wedding.mp4)" = 404 ]
}

log_everything() {
    sudo sed -i 's/^#\?log_level = .*/log_level = "debug"/' /etc/ralnode/ralnode.toml
    sudo systemctl reset-failed ralnode
    sudo systemctl restart ralnode
}
use_planner() { # NAME
    sudo sed -i "s/^#\?planner = .*/planner = \"$1\"/" /etc/ralnode/ralnode.toml
    sudo systemctl reset-failed ralnode
    sudo systemctl restart ralnode
}
