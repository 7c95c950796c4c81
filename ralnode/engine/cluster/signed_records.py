"""Encodes, signs, verifies and decodes node records, for `NodeRecords`.

A record travels as `[payload, signature]`, and the payload is the DAG-CBOR array `[version, author, number, clock,
…fields]`. The first four elements keep their place in every later version, so a record that this release cannot read is
still verified, stored and forwarded. Unknown trailing elements are ignored. The received bytes are verified, stored and
forwarded as they are, and never encoded again.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import Any, Final, NamedTuple

from ralnode.api.laptop import LaptopReport
from ralnode.api.limits import ABSENCE_DAYS_MAX, CLOCK_AHEAD_MS_MAX, NAME_BYTES_MAX, RECORD_BYTES_MAX
from ralnode.api.model import Address, NodeId, NodeInfo, Report
from ralnode.api.roles import Identity
from ralnode.encoding import dagcbor, fields
from ralnode.engine.cluster import planner_records, problem_records
from ralnode.engine.cluster.features import FEATURE_BYTES_MAX, FEATURES_MAX, NO_FEATURES, Features
from ralnode.engine.cluster.hybrid_clock import CLOCK_MAX, unix_ms_of
from ralnode.engine.cluster.planner_records import NO_CHOICE, PlannerChoice, PlannerReport

VERSION: Final = 2

SIGNED_PREFIX: Final = b"ralnode/record/1\n"
"""Put before the payload when signing: a signature made for another purpose never counts as a record."""

NODE_ID_BYTES: Final = 32
SIGNATURE_BYTES: Final = 64
ROOT_BYTES_MAX: Final = 128
"""A CIDv1 with a 512-bit hash has 68 to 72 bytes."""
ADDRESSES_MAX: Final = 16
PLAN_DIGEST_BYTES_MAX: Final = 16
SHORT_TEXT_BYTES_MAX: Final = 256
"""The limit for zones, versions, planner names, hosts and activities."""
FORGOTTEN_MAX: Final = 32
UNREACHABLE_MAX: Final = 8
"""A node that cannot reach more peers than this has a fault of its own."""
DROPPED_MAX: Final = 8
DROPPED_ID_BYTES: Final = 8
_SUMS_MAX: Final = 16
_FILES_MAX: Final = 20
_ABSENCE_MS_MAX: Final = ABSENCE_DAYS_MAX * 86_400_000 + CLOCK_AHEAD_MS_MAX
"""The latest end of an announced absence, counted from the record's date, with a margin for a slightly wrong clock."""


class Sharing(NamedTuple):
    """A user's choice of who may read the files, and its clock value. The latest choice wins, and the stricter one wins
    a tie.
    """

    clock: int = 0
    members_only: bool = True
    """Whether only members may read. Otherwise every machine on the LAN may."""


DEFAULT_SHARING: Final = Sharing()


@dataclass(frozen=True, slots=True)
class Record:
    """The content of a node record: the node's own description, the dead nodes that its users have forgotten (each with
    the clock value of that decision), the latest `Sharing` and `PlannerChoice` that it knows, and its features.
    """

    info: NodeInfo
    clock: int
    forgotten: tuple[tuple[NodeId, int], ...] = ()
    sharing: Sharing = DEFAULT_SHARING
    features: Features = NO_FEATURES
    planner_choice: PlannerChoice = NO_CHOICE
    planner_report: PlannerReport | None = None
    """None if a stored record has no report."""


@dataclass(frozen=True, slots=True)
class Signed:
    """A verified record with the bytes it came in. `record` is None when this version cannot read its fields; `flaw`
    then says why."""

    author: NodeId
    number: int
    """The record's number. Of two records of one node, the higher number wins."""
    clock: int
    envelope: bytes
    record: Record | None
    flaw: str = ""


class RecordRefusedError(ValueError):
    """The bytes are not a record of that author; only the sender claims that they are."""


def sign(identity: Identity, number: int, record: Record) -> Signed:
    """Sign this node's record, with its problems cut to fit. Raises ValueError if a field is out of bounds; nothing is signed then."""
    author = identity.id
    for shorter in problem_records.shortenings(record.info.problems):
        record = replace(record, info=replace(record.info, problems=shorter))
        payload = dagcbor.encode([VERSION, author, number, record.clock, *_pack(record)])
        if len(dagcbor.encode([payload, bytes(SIGNATURE_BYTES)])) <= RECORD_BYTES_MAX:
            break
    signed = _open_payload(payload, b"")
    if signed.record != record:
        raise ValueError(f"this cannot be put into a record: {signed.flaw or 'it does not survive encoding'}")
    envelope = dagcbor.encode([payload, identity.sign(SIGNED_PREFIX + payload)])
    if len(envelope) > RECORD_BYTES_MAX:
        raise ValueError(f"the record would be {len(envelope)} bytes; at most {RECORD_BYTES_MAX} are allowed")
    return Signed(author, number, record.clock, envelope, record)


def verify(identity: Identity, envelope: bytes) -> Signed:
    """Decode a peer's record. Raise RecordRefusedError if it is malformed or badly signed."""
    payload, signature = _split(envelope)
    signed = _open_payload(payload, envelope)
    if not identity.verify(signed.author, signature, SIGNED_PREFIX + payload):
        raise RecordRefusedError("bad signature")
    return signed


def trust(envelope: bytes) -> Signed:
    """Decode a record from this node's own disk without checking its signature, which `verify` did before."""
    return _open_payload(_split(envelope)[0], envelope)


def _split(envelope: bytes) -> tuple[bytes, bytes]:
    if len(envelope) > RECORD_BYTES_MAX:
        raise RecordRefusedError(f"malformed: {len(envelope)} bytes; at most {RECORD_BYTES_MAX} are allowed")
    try:
        parts = fields.array(dagcbor.decode(envelope), "the envelope", 2)
        payload = fields.binary(parts[0], "the payload", RECORD_BYTES_MAX)
        return payload, fields.binary(parts[1], "the signature", SIGNATURE_BYTES, SIGNATURE_BYTES)
    except ValueError as error:
        raise RecordRefusedError(f"malformed: {error}") from error


def _open_payload(payload: bytes, envelope: bytes) -> Signed:
    try:
        items = fields.array(dagcbor.decode(payload), "the payload", 4)
        version = fields.integer(items[0], "the version", low=1)
        author = fields.binary(items[1], "the author", NODE_ID_BYTES, NODE_ID_BYTES)
        number, clock = fields.integer(items[2], "the number", low=1), fields.integer(items[3], "the clock", CLOCK_MAX)
    except ValueError as error:
        raise RecordRefusedError(f"malformed: {error}") from error
    record, flaw = _read(version, author, clock, items)
    return Signed(author, number, clock, envelope, record, flaw)


def _read(version: int, author: NodeId, clock: int, items: list[Any]) -> tuple[Record | None, str]:
    """Return the record, or None and the reason. An authentic but unreadable record must not stop those after it."""
    if version != VERSION:
        return None, f"made by another version of ralnode (version {version})"
    try:
        return _read_node(author, clock, _upgraded(items)), ""
    except ValueError as error:
        return None, f"malformed: {error}"


# --- fields -----------------------------------------------------------------------------------------------------------


def _pack(record: Record) -> list[Any]:
    info, report = record.info, record.info.report
    flags = [True] if info.is_run_by_hand else []
    if info.is_encrypted:
        flags = [info.is_run_by_hand, True]
    dropped = [list(info.dropped)] if info.dropped else []
    if info.dropped_for_room:
        dropped = [list(info.dropped), list(info.dropped_for_room)]
    return [
        info.name,
        info.capacity_bytes,
        info.used_bytes,
        info.zone,
        [[address.host, address.port] for address in info.addresses],
        info.gossip_port,
        info.page_url,
        info.version,
        info.planner,
        info.activity,
        not info.takes_copies,  # `draining`, which a reader ignores for a laptop
        info.away_until_ms,
        info.gateway_port,
        [info.disk_total_bytes, info.disk_free_bytes, info.started_unix_ms, info.copied_unix_ms, *flags],
        [info.room_bytes, info.copy_bytes, info.cache_bytes, info.replaces, info.upload_bytes, *dropped],
        [
            report.digest, report.planned_count, report.planned_bytes, report.missing_count, report.missing_bytes,
            report.nowhere_count, list(report.sums), list(report.missing_files), report.nowhere_files,
        ],
        [[node, clock] for node, clock in record.forgotten],
        list(record.sharing),
        [sorted(names) for names in record.features],
        problem_records.pack(info.problems),
        [info.host, info.boot_id],
        list(info.unreachable),
        _pack_laptop(info.laptop) if info.laptop else None,
        list(record.planner_choice),
        planner_records.pack_report(record.planner_report) if record.planner_report else None,
    ]  # fmt: skip


def _pack_laptop(report: LaptopReport) -> list[Any]:
    return [
        report.seen_unix_ms, report.stored_unix_ms, report.is_stored, report.held_count, report.change_count,
        report.has_unsent_changes,
    ]  # fmt: skip


def _upgraded(items: list[Any]) -> list[Any]:
    """Return a payload in today's form. Stored records may lack later fields, and `_pack` leaves out some defaults."""
    # The defaults stand for the fields from the features to the planner's report, in the order of `_pack`.
    items = fields.padded(items, "a node record", 22, [[[], []], [], ["", ""], [], None, list(NO_CHOICE), None])
    items[17] = fields.padded(items[17], "the machine", 4, [False, False])
    items[18] = fields.padded(items[18], "the room", 4, [0, [], []])
    return items


def _read_node(author: NodeId, clock: int, items: list[Any]) -> Record:
    name, capacity, used, zone, addresses, gossip_port, page_url, version, planner, activity = items[4:14]
    draining, away, gateway, machine, blocks, report, forgotten, sharing = items[14:22]
    features, problems, host_ids, unreachable, laptop, planner_choice, planner_report = items[22:]
    total, free, started, copied, is_run_by_hand, is_encrypted = machine
    room, copies, cache, replaces, uploads, dropped, dropped_for_room = blocks
    host, boot_id = fields.array(host_ids, "the host", 2)[:2]
    unreachable = fields.array(unreachable, "the unreachable nodes", 0, UNREACHABLE_MAX)
    info = NodeInfo(
        id=fields.binary(author, "the author", NODE_ID_BYTES, NODE_ID_BYTES),
        name=fields.text(name, "the name", NAME_BYTES_MAX),
        capacity_bytes=fields.integer(capacity, "the capacity"),
        used_bytes=fields.integer(used, "the bytes used"),
        zone=fields.text(zone, "the zone", SHORT_TEXT_BYTES_MAX),
        addresses=tuple(_read_address(item) for item in fields.array(addresses, "addresses", 0, ADDRESSES_MAX)),
        gossip_port=fields.integer(gossip_port, "the gossip port", 65535),
        page_url=fields.text(page_url, "the page address", NAME_BYTES_MAX),
        version=fields.text(version, "the version", SHORT_TEXT_BYTES_MAX),
        planner=fields.text(planner, "the planner", SHORT_TEXT_BYTES_MAX),
        activity=fields.text(activity, "the activity", SHORT_TEXT_BYTES_MAX),
        draining=fields.boolean(draining, "draining") and laptop is None,
        away_until_ms=_read_absence(away, clock),
        gateway_port=fields.integer(gateway, "the gateway's port", 65535),
        disk_total_bytes=fields.integer(total, "the size of the disk"),
        disk_free_bytes=fields.integer(free, "the free bytes of the disk"),
        started_unix_ms=fields.integer(started, "the time of the start"),
        copied_unix_ms=fields.integer(copied, "when a copy was met"),
        room_bytes=fields.integer(room, "the room"),
        copy_bytes=fields.integer(copies, "the bytes of copies"),
        cache_bytes=fields.integer(cache, "the bytes of cache"),
        replaces=fields.binary(replaces, "the node replaced", NODE_ID_BYTES),
        upload_bytes=fields.integer(uploads, "the bytes of uploads"),
        report=_read_report(report),
        problems=problem_records.unpack(problems),
        host=fields.text(host, "the host", SHORT_TEXT_BYTES_MAX),
        boot_id=fields.text(boot_id, "the boot id", SHORT_TEXT_BYTES_MAX),
        unreachable=tuple(fields.binary(node, "a node", NODE_ID_BYTES, NODE_ID_BYTES) for node in unreachable),
        laptop=None if laptop is None else _read_laptop(laptop),
        is_run_by_hand=is_run_by_hand is True,
        is_encrypted=is_encrypted is True,
        dropped=_read_dropped(dropped),
        dropped_for_room=_read_dropped(dropped_for_room),
    )
    return Record(
        info,
        clock,
        tuple(_read_forgotten(each) for each in fields.array(forgotten, "the forgotten nodes", 0, FORGOTTEN_MAX)),
        _read_sharing(sharing, clock),
        Features(*map(_read_features, fields.array(features, "the features", 2)[:2])),
        planner_records.read_choice(planner_choice, clock),
        None if planner_report is None else planner_records.read_report(planner_report),
    )


def _read_laptop(value: Any) -> LaptopReport:
    seen, stored, is_stored, held, changes, has_unsent = fields.array(value, "the laptop's report", 6)[:6]
    return LaptopReport(
        seen_unix_ms=fields.integer(seen, "the time of the last contact"),
        stored_unix_ms=fields.integer(stored, "the time when all was stored"),
        is_stored=fields.boolean(is_stored, "all stored"),
        held_count=fields.integer(held, "the count of held files"),
        change_count=fields.integer(changes, "the count of changes"),
        has_unsent_changes=fields.boolean(has_unsent, "unsent changes"),
    )


def _read_features(value: Any) -> frozenset[str]:
    names = fields.array(value, "the features", 0, FEATURES_MAX)
    return frozenset(fields.text(name, "a feature", FEATURE_BYTES_MAX) for name in names)


def _read_dropped(value: Any) -> tuple[bytes, ...]:
    prefixes = fields.array(value, "the dropped nodes", 0, DROPPED_MAX)
    return tuple(fields.binary(each, "a dropped node", DROPPED_ID_BYTES, DROPPED_ID_BYTES) for each in prefixes)


def _read_forgotten(value: Any) -> tuple[NodeId, int]:
    node, clock = fields.array(value, "a forgotten node", 2)[:2]
    return fields.binary(node, "a node", NODE_ID_BYTES, NODE_ID_BYTES), fields.integer(clock, "the clock", CLOCK_MAX)


def _read_sharing(value: Any, clock: int) -> Sharing:
    """Read a choice of readers. It may not be dated after its record, or a date in the future would win for ever."""
    decided, members_only = fields.array(value, "who may read", 2)[:2]
    return Sharing(fields.integer(decided, "when that was said", clock), fields.boolean(members_only, "members only"))


def _read_report(value: Any) -> Report:
    digest, *counts, sums, files, nowhere_files = fields.array(value, "the report", 9)[:9]
    planned_count, planned_bytes, missing_count, missing_bytes, nowhere_count = (
        fields.integer(count, "a number of the report") for count in counts
    )
    roots = fields.array(files, "the files that lack blocks", 0, _FILES_MAX)
    return Report(
        digest=fields.binary(digest, "the plan digest", PLAN_DIGEST_BYTES_MAX),
        planned_count=planned_count,
        planned_bytes=planned_bytes,
        missing_count=missing_count,
        missing_bytes=missing_bytes,
        nowhere_count=nowhere_count,
        sums=tuple(fields.integer(each, "a sum") for each in fields.array(sums, "the sums", 0, _SUMS_MAX)),
        missing_files=tuple(fields.binary(root, "a root", ROOT_BYTES_MAX, 2) for root in roots),
        nowhere_files=fields.integer(nowhere_files, "the count of files"),
    )


def _read_absence(value: Any, clock: int) -> int:
    """Read the end of an announced absence, or 0 if it is too late. Peers must not wait for ever for a node with a
    wrong clock.
    """
    until_ms = fields.integer(value, "the end of an absence")
    return until_ms if until_ms <= unix_ms_of(clock) + _ABSENCE_MS_MAX else 0


def _read_address(item: Any) -> Address:
    host, port = fields.array(item, "an address", 2)[:2]
    address = Address(fields.text(host, "a host", SHORT_TEXT_BYTES_MAX), fields.integer(port, "a port", 65535))
    address.check_host()
    return address
