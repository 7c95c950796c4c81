"""The parsers of the kernel's requests and of the node's socket under fire, and a real node that gets wild values."""

import dataclasses
import errno
import json
import os
import stat
import struct
from typing import get_args, get_origin, get_type_hints

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from mounting.clients import MIB, RawMount
from pools.spawned_pool import Pool
from samples.memory_dags import file_of

from ralnode.api import PeerError
from ralnode.dag import cid
from ralnode.dag.profile import V1_2025
from ralnode.protocol.jsonable import to_jsonable
from ralnode.util.hex_bytes import HexBytes
from ralnode_command_mount import messages
from ralnode_command_mount.client.inodes import Inodes
from ralnode_command_mount.client.presentation import Presentation
from ralnode_command_mount.frames import FrameParser, encode_frame
from ralnode_command_mount.fuse import abi
from ralnode_command_mount.fuse.session import Session
from ralnode_command_mount.messages import Attributes, MountEntry
from ralnode_command_mount.node.server import parse_request

pytestmark = pytest.mark.slow

REQUESTS = (*messages.QUERIES, *messages.CHANGES)
FAST = settings(max_examples=100, suppress_health_check=list(HealthCheck))

# --- the kernel's requests --------------------------------------------------------------------------------------------

BODIES = st.lists(st.binary(max_size=40) | st.sampled_from([b"\0", b"name\0", bytes(40), b"\xff" * 88])).map(b"".join)


def kernel_message(opcode, body, length=None):
    return memoryview(abi.IN_HEADER.pack(length or abi.IN_HEADER.size + len(body), opcode, 77, 1, 0, 0, 0) + body)


@FAST
@given(st.sampled_from(sorted(abi.OPERATIONS)), BODIES)
def test_the_arguments_of_any_body_are_its_own_bytes_or_it_is_refused(opcode, body):
    operation = abi.OPERATIONS[opcode]
    fixed, rest = body[: operation.fields.size], body[operation.fields.size :]
    if len(fixed) < operation.fields.size or rest.count(0) < operation.name_count:
        with pytest.raises(abi.MalformedRequestError):
            abi.parse_arguments(operation, kernel_message(opcode, body))
        return
    arguments, fields = abi.parse_arguments(operation, kernel_message(opcode, body)), operation.fields.unpack(fixed)
    texts = arguments[len(fields) :]
    assert arguments[: len(fields)] == fields and len(texts) == operation.name_count + operation.has_data
    assert not any(0 in name for name in texts[: operation.name_count])
    assert b"\0".join(texts) == rest if operation.has_data else rest.startswith(b"\0".join(texts))


def answers_to(message):
    """Dispatch a message to handlers that do nothing, and return all that the session writes."""
    reading, writing = os.pipe()
    session = Session(writing)
    session._handlers = {each.name: lambda *_: b"answer" for each in abi.OPERATIONS.values()}
    session.dispatch(message)
    os.close(writing)
    with os.fdopen(reading, "rb") as file:
        return file.read()


@FAST
@given(st.sampled_from(sorted(abi.OPERATIONS)) | st.integers(0, 2**32 - 1), BODIES)
def test_every_request_that_needs_an_answer_gets_exactly_one(opcode, body):
    answer = answers_to(kernel_message(opcode, body))
    if opcode in abi.OPERATIONS and not abi.OPERATIONS[opcode].is_answered:
        assert not answer
        return
    length, code, unique = abi.OUT_HEADER.unpack_from(answer)
    assert (length, unique, answer[abi.OUT_HEADER.size :]) == (len(answer), 77, b"" if code else b"answer")
    assert -code in ((0, errno.EIO) if opcode in abi.OPERATIONS else (errno.ENOSYS,))


@FAST
@given(st.binary(max_size=abi.IN_HEADER.size - 1) | BODIES.map(lambda body: kernel_message(3, body, len(body) + 1)))
def test_a_message_with_a_broken_header_is_dropped(message):
    assert not answers_to(memoryview(message))


# --- the socket's frames ----------------------------------------------------------------------------------------------

SCALARS = st.none() | st.booleans() | st.integers() | st.floats(allow_nan=False) | st.text(max_size=8)
VALUES = st.recursive(SCALARS, lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.text(max_size=3), inner))


def parse_stream(stream, step):
    parser, frames = FrameParser(), []
    while stream:
        count = min(step, len(stream), len(parser.buffer))
        parser.buffer[:count], stream = stream[:count], stream[count:]
        if frame := parser.advance(count):
            frames.append((frame.number, frame.value, bytes(frame.data)))
    return frames


@FAST
@given(st.lists(st.tuples(st.integers(0, 2**32 - 1), SCALARS, st.binary(max_size=30)), max_size=4), st.integers(1, 50))
def test_frames_come_out_as_they_went_in_however_the_stream_is_cut(frames, step):
    stream = b"".join(part for number, value, data in frames for part in encode_frame(number, value, [data]))
    assert parse_stream(stream, step) == frames


@FAST
@given(st.binary(max_size=30) | st.sampled_from([b"[" * 100_000, b"9" * 5000, b'"\xff"', b"[1, 2]", b"\0\0"]))
def test_any_text_is_a_frame_or_is_refused(text):
    try:
        frames = parse_stream(struct.pack("<III", 1, len(text), 2) + text + b"xy", 1 << 20)
    except PeerError:
        return
    assert frames == [(1, json.loads(text), b"xy")]


@pytest.mark.parametrize("lengths", [(0, 0), (2**32 - 1, 0), (2, 2**32 - 1), (2, 8 * MIB + 1)])
def test_a_frame_that_announces_too_much_is_refused_before_memory_is_taken(lengths):
    with pytest.raises(PeerError):
        parse_stream(struct.pack("<III", 1, *lengths), 12)


# --- requests ---------------------------------------------------------------------------------------------------------

LARGE = file_of(bytes(range(256)) * 4097, V1_2025)
SMALL = file_of(b"small", V1_2025)
NUMBERS = st.sampled_from([0, 0, 1, 5, -1, MIB, MIB + 1, 3 * MIB, 2**41 + 1, 2**63 - 1, 2**63, -(2**63) - 1, 10**40])
TEXTS = st.sampled_from(["", "..", "\0", "\ud800", "é" * 200, "a/" * 200 + "a", "x-1", "-", "AAAA-" + "9" * 30])
PATHS = st.sampled_from(["small", "large", "folder", "folder/new", "link", "new", "small/below"])
MODES = st.sampled_from([stat.S_IFREG, stat.S_IFREG, stat.S_IFDIR, stat.S_IFLNK, stat.S_IFCHR]).map(0o644.__or__)
ROOTS = st.sampled_from([b"", b"\x01", b"\x01\x55\x00\x01a", b"\x01\x70\x00\x00", SMALL.root, *LARGE.blocks])


def mostly(usual, wild):
    return st.sampled_from([usual] * 4 + [wild]).flatmap(lambda chosen: chosen)


def values_of(hint, name=""):
    """Return a strategy for values of a type. Most are plausible, so that a request gets past the first checks."""
    if dataclasses.is_dataclass(hint):
        return st.builds(hint, **{key: values_of(each, key) for key, each in get_type_hints(hint).items()})
    if hint in (Attributes | None, HexBytes | None, messages.Anchor | None, messages.Unfinished | None):
        return st.none() | values_of(get_args(hint)[0])
    if get_origin(hint) is tuple:
        return st.lists(values_of(get_args(hint)[0]), max_size=2).map(tuple)
    if get_origin(hint) is dict:
        return mostly(st.just({}), st.dictionaries(TEXTS, TEXTS, max_size=1))
    if hint is messages.ReadPurpose:
        return st.sampled_from(["read", "check", "build"])
    if hint is int:
        return mostly(MODES if name == "mode" else st.sampled_from([0, 0, 5, 2 * MIB]), NUMBERS)
    if hint is str:
        return mostly(PATHS if name.endswith("path") else st.just(""), TEXTS)
    if hint == HexBytes | None:
        return st.none() | ROOTS
    return {bool: st.booleans(), HexBytes: ROOTS, int | None: mostly(st.none(), NUMBERS)}[hint]


WILD_REQUESTS = st.one_of([values_of(each) for each in REQUESTS])


@FAST
@given(WILD_REQUESTS, st.data())
def test_a_request_with_a_spoilt_field_is_parsed_or_refused(request_, data):
    name, fields = type(request_).__name__, to_jsonable(request_)
    assert parse_request([name, fields]) == request_
    spoilt = fields | {data.draw(st.sampled_from([*fields, "other"])): data.draw(VALUES)}
    try:
        parsed = parse_request(data.draw(st.sampled_from([[name, spoilt], [name, [spoilt]], [spoilt, name], spoilt])))
    except PeerError:
        return
    assert type(parsed) is type(request_)


@pytest.fixture(scope="module")
def node():
    with Pool() as pool:
        yield pool.machine("solo").start()


def fill(raw):
    file = Attributes(stat.S_IFREG | 0o644, 1)
    keys = raw.ask(messages.Stage(1, "large", (MIB, 256)), LARGE.content)[1]
    leaves = tuple(messages.StagedLeaf(at, bytes.fromhex(keys[at]), size) for at, size in enumerate((MIB, 256)))
    assert raw.ask(messages.Commit(1, "large", file, MIB + 256, leaves=leaves))[1][0][1] == LARGE.root.hex()
    assert raw.ask(messages.Commit(0, "small", file, 5), SMALL.content)[0] == 0
    assert raw.ask(messages.Make("folder", Attributes(stat.S_IFDIR | 0o755, 1)))[0] == 0
    assert raw.ask(messages.Make("link", Attributes(stat.S_IFLNK | 0o777, 1, target="small")))[0] == 0


@pytest.mark.parametrize("count", [250, pytest.param(3000, marks=pytest.mark.release)])
def test_no_wild_request_hits_a_bug_in_the_node_or_stores_what_a_mount_cannot_show(node, count):
    inodes = Inodes(lambda *_: None)
    with RawMount(node) as raw:
        raw.ask(messages.Hello(f"top{count}", False, messages.FEATURES))
        fill(raw)

        @settings(FAST, max_examples=count, derandomize=True, database=None, phases=["generate"])
        @given(WILD_REQUESTS)
        def send(request):
            sizes = getattr(request, "sizes", [getattr(request, "size_bytes", 0)])
            code, value = raw.ask(request, b"small" * (sum(sizes) == 5))
            assert not code or "bug" not in value, node.read_log()[-3000:]

        send()
        for folder in ("", "folder"):
            code, value = raw.ask(messages.List(folder))
            if folder and code == errno.ESTALE:  # a wild request may have removed it
                continue
            assert not code, (folder, value)
            entries, _ = value
            for each in entries:
                assert Presentation(0, 0).attr(inodes.add(inodes.top, MountEntry.from_wire(each)))
    assert node.is_running and "Traceback" not in node.read_log(), node.read_log()
    assert cid.parse(node.ask("cid")["cid"])
