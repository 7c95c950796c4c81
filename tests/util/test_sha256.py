"""Each variant of the library that hashes eight buffers at once agrees with hashlib, and a faulty one is not used."""

import hashlib
import os
import platform
import random
import shutil
import subprocess
from pathlib import Path

import pytest

from ralnode.util import sha256

SOURCE = Path(sha256.__file__).with_name("sha256_lanes.c")
DRIVER = r"""
#include <stdio.h>
#include <stdlib.h>
#include "sha256_lanes.c"

/* Each call on standard input has a count, and then each message after its size. All buffers have their exact sizes. */
int main(void) {
    if (!HAS()) return 77;
    for (size_t count; fread(&count, sizeof count, 1, stdin);) {
        uint8_t **messages = malloc(count * sizeof *messages), *digests = malloc(32 * count);
        size_t *sizes = malloc(count * sizeof *sizes);
        for (size_t at = 0; at < count; at++) {
            if (!fread(&sizes[at], sizeof *sizes, 1, stdin)) return 1;
            messages[at] = malloc(sizes[at]);
            if (fread(messages[at], 1, sizes[at], stdin) != sizes[at]) return 1;
        }
        HASH((const uint8_t *const *)messages, sizes, count, digests);
        fwrite(digests, 32, count, stdout);
        for (size_t at = 0; at < count; at++) free(messages[at]);
        free(messages), free(sizes), free(digests);
    }
}
"""
needs_compiler = pytest.mark.skipif(
    platform.machine() != "x86_64" or not shutil.which("cc"), reason="the library needs x86-64 and a C compiler"
)


def digests_of(buffers):
    return [hashlib.sha256(buffer).digest() for buffer in buffers]


def calls():
    """Yield the buffers of many calls: every short size in all lanes, mixed sizes in any number of lanes, and leaves."""
    dice = random.Random(1)
    for size_bytes in range(300):
        yield [dice.randbytes(size_bytes) for _ in range(sha256.LANE_COUNT)]
    for _ in range(1000):
        yield [dice.randbytes(dice.randrange(700)) for _ in range(dice.randint(1, sha256.LANE_COUNT))]
    yield [dice.randbytes(size_bytes) for size_bytes in (1 << 20, 1 << 20, 123_456, 0, (2 << 20) - 1)]


@pytest.fixture
def choose_anew():
    sha256.chosen_lanes.cache_clear()
    yield
    sha256.chosen_lanes.cache_clear()


@needs_compiler
@pytest.mark.slow
@pytest.mark.parametrize("variant", sha256.VARIANTS)
def test_the_variant_agrees_with_hashlib(variant, tmp_path):
    library = tmp_path / sha256.LIBRARY.name
    subprocess.run(["cc", "-O2", "-Wall", "-Wextra", "-Werror", "-shared", "-fPIC", "-o", library, SOURCE], check=True)
    hash_all = sha256.load_variant(library, variant)
    if hash_all is None:
        assert {"avx2": "avx2", "avx512": "avx512vl"}[variant] not in Path("/proc/cpuinfo").read_text().split()
        pytest.skip(f"this processor lacks {variant}")
    for buffers in calls():
        assert hash_all(buffers) == digests_of(buffers), list(map(len, buffers))
    assert hash_all([bytearray(b"a"), memoryview(b"bc")]) == digests_of([b"a", b"bc"])


@needs_compiler
@pytest.mark.slow
@pytest.mark.parametrize("variant", sha256.VARIANTS)
def test_the_variant_touches_no_foreign_memory_under_address_sanitizer(variant, tmp_path):
    (tmp_path / "driver.c").write_text(DRIVER)
    flags = ["-O1", "-fsanitize=address,undefined", "-fno-sanitize-recover=all", f"-I{SOURCE.parent}"]
    flags += [
        f"-DHAS=has_{variant}",
        f"-DHASH=sha256_{variant}",
        "-no-pie",
    ]  # old runtimes fail at some random addresses
    subprocess.run(["cc", *flags, "-o", "driver", "driver.c"], cwd=tmp_path, check=True)
    requests, expected = [], []
    for buffers in calls():
        requests.append(len(buffers).to_bytes(8, "little"))
        requests += [len(buffer).to_bytes(8, "little") + buffer for buffer in buffers]
        expected += digests_of(buffers)
    environment = os.environ | {"ASAN_OPTIONS": "detect_leaks=0"}  # the search for leaks needs ptrace
    done = subprocess.run([tmp_path / "driver"], input=b"".join(requests), capture_output=True, env=environment)
    if done.returncode == 77:
        pytest.skip(f"this processor lacks {variant}")
    assert (done.returncode, done.stderr.decode()) == (0, "")
    assert done.stdout == b"".join(expected)


@pytest.mark.parametrize(
    ("sizes_kib", "expected_calls"),
    [
        ([64] * 17, [[64] * 8, [64] * 8]),
        ([64, 1, 64, 30, 64], [[64, 64, 64, 30]]),
        ([64, 64], []),
        ([1024, 20, 20, 20, 20], [[20] * 4]),
        ([1] * 8, []),
        ([], []),
    ],
)
def test_buffers_share_a_call_only_if_that_is_cheaper(sizes_kib, expected_calls, monkeypatch):
    made_calls = []

    def hash_all(buffers):
        made_calls.append([len(buffer) // 1024 for buffer in buffers])
        return digests_of(buffers)

    monkeypatch.setattr(sha256, "chosen_lanes", lambda: sha256.Lanes("a test", hash_all, cost=2.5))
    buffers = [os.urandom(1024 * size) for size in sizes_kib]
    assert sha256.sha256_all(buffers) == digests_of(buffers)
    assert made_calls == expected_calls


@pytest.mark.parametrize("content", [None, b"", b"not a library"], ids=["missing", "empty", "damaged"])
def test_hashlib_does_the_work_without_a_usable_library(content, tmp_path, monkeypatch, choose_anew):
    monkeypatch.setattr(sha256, "LIBRARY", tmp_path / "library")
    if content is not None:
        sha256.LIBRARY.write_bytes(content)
    buffers = [os.urandom(100_000) for _ in range(8)]
    assert sha256.sha256_all(buffers) == digests_of(buffers)
    assert sha256.implementation_name() == "hashlib"


@pytest.mark.parametrize(
    ("quality", "name"), [("good", "8 lanes of AVX-512"), ("wrong", "hashlib"), ("slow", "hashlib")]
)
def test_a_variant_is_used_only_if_it_is_right_and_faster(quality, name, monkeypatch, choose_anew):
    known = {}

    def hash_all(buffers):
        if quality == "slow":
            return digests_of(buffers * 4)[: len(buffers)]
        if not known:
            known["digests"] = digests_of(buffers)
        return known["digests"][::-1] if quality == "wrong" else known["digests"]

    monkeypatch.setattr(sha256, "load_variant", lambda _path, _variant: hash_all)
    assert sha256.implementation_name() == name
