"""The phases of a round. The members go on working during each, except while the pool settles.

A phase is a function of the `Household`. It waits for what it is meant to bring about, and complains if that does not
happen, so no phase can pass without having occurred. Members act in `house.act`, so that the audit goes on meanwhile.
"""

import time
from contextlib import suppress

from chaos.auditor import Complaint
from chaos.household.doors import OpenDocument, Page, Reason, Refusal, Smb, WebDav
from chaos.household.members import PASSWORD, Member
from chaos.household.programs import Logger, Recorder
from chaos.household.referee import OVERHEAD_BYTES

_FILM_BYTES = (3_000_000, 5_000_000)
_HALF_FULL_BYTES = 26_000_000
"""So many bytes of files are more than the smallest machine holds, and leave the others much room."""
_TAXES_QUOTA_BYTES = 1_500_000
_VAULT_BYTES_MAX = 1_000_000
"""The vault has a copy on every machine, so the pool settles only if the smallest one has room for it."""
_LOG_VERSIONS = 20


def _expect_refusal(reason, what, attempts):
    """Go through `attempts`, which sends requests, and complain unless one is refused for this reason."""
    try:
        for _ in attempts:
            pass
    except Refusal as refusal:
        if refusal.reason is not reason:
            raise Complaint(f"{what} was to be refused for {reason}, and was refused for {refusal}") from None
    else:
        raise Complaint(f"{what} was to be refused for {reason}, and was accepted")


def _add_films(house, owner, total_bytes):
    """Upload films of several blocks each through the machine that is always on. Yields after each."""
    while total_bytes > 0:
        size_bytes = owner.dice.randint(*_FILM_BYTES)
        owner.write(owner.dice.choice(owner.doors), house.attic, f"films/film{next(owner.numbers)}", size_bytes)
        total_bytes -= size_bytes
        yield


def a_machine_is_killed_during_uploads(house):
    """The films make the pool half full. Later rounds need fewer, because the members' files stay."""
    sizes = {root: size_bytes for _, root, size_bytes in house.attic.disk.sizes() if root}
    film_bytes = max(_HALF_FULL_BYTES - sum(sizes.values()), _HALF_FULL_BYTES // 2)
    house.restart(house.dice.choice((house.nas, house.pi, house.laptop)))
    house.act("owner", lambda owner: list(_add_films(house, owner, film_bytes)))


def a_node_is_killed_under_an_open_log(house):
    """The log first gets more versions than may stay. Its last lines are only in the mount when the node goes."""
    if not house.programs:
        return

    def log(logger):
        for _ in range(_LOG_VERSIONS):
            logger.append_by_reopening()
        logger.append()

    house.until(house.are_all_on, "the machines do not come back")
    house.act("logger", log)
    house.restart(house.laptop)
    house.act("logger", Logger.append)


def a_machine_returns_under_open_documents(house):
    """Its very first listing has the note that it missed. Of two documents that were locked there before, one is then saved
    on that machine, and one on another.
    """
    if not house.programs:
        return
    attic, nas = house.attic, house.nas
    folder = f"papers/notes{house.round_number}"
    note = f"{folder}/written-meanwhile"
    sync_program = WebDav("owner", PASSWORD)
    documents = {node: f"{folder}/saved-on-{node.name}" for node in (nas, attic)}
    editors = {node: OpenDocument("owner", PASSWORD) for node in documents}

    def create_documents(owner):
        for node, path in documents.items():
            owner.write(sync_program, nas, path, 5_000)
            editors[node].lock(nas, path)

    def first_listing(_owner):
        while True:
            try:
                return sync_program.list(nas, folder)
            except Refusal as refusal:
                if refusal.reason not in (Reason.NO_ANSWER, Reason.MACHINE_OFF):
                    raise
            time.sleep(0.02)

    def save_documents(owner):
        for node, path in documents.items():
            owner.write(editors[node], node, path, 5_000, house.ledger.latest(path).after)
            editors[node].unlock(node, path)

    def attic_knows_documents():
        return all(
            house.auditor.shown(attic.name, path) == house.ledger.latest(path).after for path in documents.values()
        )

    house.until(house.are_all_on, "the machines do not come back")
    house.act("owner", create_documents)
    house.until(attic_knows_documents, "attic does not hear of the documents")
    house.switch_off(nas)
    house.act("owner", lambda owner: owner.write(sync_program, attic, note, 300))
    house.switch_on(nas)
    listing = house.act("owner", first_listing)
    if note.encode() not in listing:
        raise Complaint(f"nas has answered with its old listing, which lacks {note}: {listing!r}")
    house.settle()
    house.act("owner", save_documents)


def the_recorder_meets_its_quota(house):
    """A clip outgrows the quota, and its accepted part is stored. The recorder then makes room for the next clip."""
    if not house.programs:
        return
    with house.members["recorder"].paused() as recorder:
        house.act("recorder", lambda _: _expect_refusal(Reason.QUOTA, "an endless clip", recorder.record_endlessly()))
        house.expect_stored(recorder)
        house.act("recorder", Recorder.record)


def a_quota_refuses_and_moves_with_its_folder(house):
    old, new = f"papers/inbox{house.round_number}", f"papers/taxes{house.round_number}"

    def fill(owner, folder):
        for _ in range(5):
            yield owner.write(owner.dice.choice(owner.doors), house.attic, f"{folder}/{next(owner.numbers)}", 400_000)

    def fill_first(owner):
        house.set_quota(old, _TAXES_QUOTA_BYTES)
        _expect_refusal(Reason.QUOTA, f"a write to {old}", fill(owner, old))

    def rename(owner):
        house.referee.quotas[new] = house.referee.quotas[old]
        owner.move(owner.dice.choice(owner.doors), house.attic, old, new)
        _expect_refusal(Reason.QUOTA, f"a write to the renamed {new}", fill(owner, new))

    house.act("owner", fill_first)
    house.settle()
    house.act("owner", rename)


def a_guests_rights_follow_a_rename_and_end_with_the_guest(house):
    """One name and password hold for the page, WebDAV and SMB."""
    if not house.smb:
        return
    attic, name = house.attic, f"guest{house.round_number}"
    old, new = f"papers/visit{house.round_number}", f"papers/holiday{house.round_number}"
    doors = [Page(name, PASSWORD), WebDav(name, PASSWORD), Smb(house.smb, attic, name, PASSWORD)]
    guest = Member(house, name, doors, [attic], [], {})

    def write(folder, is_allowed=True):
        for door in doors:
            with suppress(Refusal):  # the referee judges the answer
                guest.write(door, attic, f"{folder}/album/{next(guest.numbers)}", 5_000, is_allowed=is_allowed)

    def shared_folders():
        return [each["folder"] for each in house.smb.report()["shares"] if name in each["write"]]

    attic.client.command("user_add", {"name": name, "password": PASSWORD, "write": [old]})
    house.until(lambda: shared_folders() == [old], "a new user gets no share")
    house.act("owner", lambda _: write(old))
    house.settle()
    house.act("owner", lambda owner: owner.move(owner.doors[0], attic, old, new))
    house.until(lambda: shared_folders() == [new], "the share does not follow its folder")
    house.act("owner", lambda _: (write(new), write(old, is_allowed=False)))
    attic.client.command("user_remove", {"name": name})
    house.until(lambda: not shared_folders(), "a removed user keeps a share")
    house.act("owner", lambda _: write(new, is_allowed=False))


def repair_fills_the_smallest_machine(house):
    """The machine `nas` stays off beyond the repair grace, and `pi` has too little room for the second copies."""
    house.switch_off(house.nas)
    full_bytes = house.pi.capacity_bytes - OVERHEAD_BYTES
    house.until(lambda: house.copy_bytes(house.pi) >= full_bytes, "repair does not fill pi")

    def write_with_all_copies(owner):
        yield owner.write(owner.doors[0], house.attic, f"vault/{next(owner.numbers)}", 5_000)

    house.act("owner", lambda owner: _expect_refusal(Reason.MACHINE_OFF, "a sync write", write_with_all_copies(owner)))
    house.expect_health(house.attic, "no room")


def the_laptop_gets_more_than_it_can_hand_over(house):
    """A file that is larger than the laptop needs two machines with room. In odd rounds, `pi` goes off as well."""
    if house.round_number % 2:
        house.switch_off(house.pi)
        house.expect_health(house.attic, "too few machines")

    what = "a large file on the laptop"
    path, size_bytes = f"videos/video{house.round_number}", house.laptop.capacity_bytes

    def copy(daemon):
        yield daemon.write(daemon.doors[0], house.laptop, path, size_bytes)

    if not house.programs:
        house.act("daemon-laptop", lambda daemon: _expect_refusal(Reason.ROOM, what, copy(daemon)))
        return
    house.act("downloader", lambda each: _expect_refusal(Reason.ROOM, what, each.download(path, size_bytes)))
    house.expect_stored(house.members["downloader"])
    house.act("downloader", lambda each: each.unlink(path))


def the_full_machine_returns_to_its_share(house):
    """It must store a new film's list of blocks before it may release anything. If it is off, it returns with less
    capacity than it holds.
    """
    pi, capacity_bytes = house.pi, house.pi.capacity_bytes
    off = [node for node in (house.nas, pi) if not node.is_running]
    house.act("owner", lambda owner: list(_add_films(house, owner, 1)))
    if pi in off:
        lowered_bytes = int(house.copy_bytes(pi) * house.dice.uniform(0.85, 0.98))
        pi.capacity_bytes = max(lowered_bytes, OVERHEAD_BYTES + _VAULT_BYTES_MAX)
        house.note(f"pi keeps {house.copy_bytes(pi):,} bytes, and gets a capacity of {pi.capacity_bytes:,}")
    for node in off:
        house.switch_on(node)
    house.until(house.are_all_on, "the machines do not come back")

    def write_note(owner):
        with suppress(Refusal):  # the referee judges the answer
            owner.write(owner.doors[1], pi, f"papers/note{next(owner.numbers)}", 300)

    house.act("owner", write_note)
    house.settle()
    if pi in off:
        pi.capacity_bytes = capacity_bytes
        house.restart(pi)


def the_pool_fills(house):
    house.until(house.are_all_on, "the machines do not come back")
    more_than_fits_bytes = sum(node.capacity_bytes for node in house.nodes)

    def fill(owner):
        _expect_refusal(Reason.ROOM, "a film for the full pool", _add_films(house, owner, more_than_fits_bytes))

    house.act("owner", fill)
    house.restart(house.dice.choice((house.nas, house.pi, house.laptop)))
    house.until(house.are_all_on, "a machine does not come back to the full pool")


def the_pool_is_emptied(house):
    """Deleted films still take their room. Once the trash is emptied, every machine must free it."""

    def delete(owner):
        scans = sorted({each.path.rpartition("/")[0] for each in house.live_files("scans")})
        scans = [each for each in scans if house.may_be_moved(house.attic, each)]
        for folder in ("films", "papers", *scans):
            owner.delete(owner.dice.choice(owner.doors), house.attic, folder)

    def write_with_all_copies(owner):
        owner.write(owner.doors[0], house.attic, path := f"vault/{next(owner.numbers)}", 5_000)
        house.auditor.note_waited(house.ledger.latest(path))

    def are_films_erased():
        return not any(root and "films/" in path for node in house.nodes for path, root, _ in node.disk.sizes())

    house.act("owner", delete)
    house.empty_trash()
    house.until(are_films_erased, "the trash was emptied, but a table of names still has films")
    house.settle()
    house.act("owner", write_with_all_copies)


PHASES = (
    a_machine_is_killed_during_uploads,
    a_node_is_killed_under_an_open_log,
    a_machine_returns_under_open_documents,
    the_recorder_meets_its_quota,
    a_guests_rights_follow_a_rename_and_end_with_the_guest,
    a_quota_refuses_and_moves_with_its_folder,
    repair_fills_the_smallest_machine,
    the_laptop_gets_more_than_it_can_hand_over,
    the_full_machine_returns_to_its_share,
    the_pool_fills,
    the_pool_is_emptied,
)
