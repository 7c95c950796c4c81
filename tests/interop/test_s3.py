"""Programs that people keep their files and backups with, over S3: restic while a machine dies, rclone, boto3 with large files."""

from __future__ import annotations

import filecmp
import io
import os
import random
import shutil
import signal
import threading
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import boto3
import pytest
from boto3.s3.transfer import TransferConfig
from botocore.config import Config
from interop.gateways import GatewayPool
from interop.tools import run, tool
from samples.certificates import make_certificate
from waits import wait_for

BACKUP_BYTES = 500_000_000


@pytest.fixture
def home(tmp_path: Path) -> Iterator[GatewayPool]:
    with GatewayPool(tmp_path / "home", 3, 1_500_000_000, make_certificate(tmp_path / "tls")) as made:
        yield made


def environment(home: GatewayPool, tmp_path: Path) -> Mapping[str, str]:
    """What the recipes in docs/s3.md set."""
    kept = {name: value for name, value in os.environ.items() if not name.startswith("AWS_")}
    return {
        **kept, "HOME": str(tmp_path), "AWS_ACCESS_KEY_ID": "all", "AWS_SECRET_ACCESS_KEY": home.secret,
        "RESTIC_PASSWORD": "secret", "RESTIC_REPOSITORY": f"s3:{home.urls[0]}/backups", "RCLONE_CONFIG": str(tmp_path / "rclone.conf"),
        "RCLONE_CONFIG_POOL_TYPE": "s3", "RCLONE_CONFIG_POOL_PROVIDER": "Other", "RCLONE_CONFIG_POOL_ENV_AUTH": "true",
        "RCLONE_CONFIG_POOL_ENDPOINT": home.urls[0], "RCLONE_CONFIG_POOL_REGION": "ralnode",
    }  # fmt: skip


def client(home: GatewayPool, url: str, tmp_path: Path) -> Any:
    return boto3.client(
        "s3", endpoint_url=url, aws_access_key_id="all", aws_secret_access_key=home.secret, region_name="ralnode",
        verify=str(tmp_path / "tls/certificate.pem"), config=Config(retries={"max_attempts": 0}),
    )  # fmt: skip


def make_tree(folder: Path, count: int, size_bytes: int) -> Path:
    dice = random.Random(count)
    for number in range(count):
        path = folder / f"{number % 20:02}" / f"{number} ü+%.bin"
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(dice.randbytes(size_bytes))
        os.utime(path, ns=(0, 1_500_000_000_123_456_789 + number))
    return folder


def assert_same(one: Path, other: Path) -> None:
    names = sorted(str(path.relative_to(one)) for path in one.rglob("*") if path.is_file())
    assert names == sorted(str(path.relative_to(other)) for path in other.rglob("*") if path.is_file())
    assert filecmp.cmpfiles(one, other, names, shallow=False) == (names, [], [])


@pytest.mark.release(reason="CI covers this peripheral feature with shorter tests")
def test_restic_keeps_a_backup_while_another_machine_dies(home: GatewayPool, tmp_path: Path) -> None:
    restic, given = tool("restic", "apt-get install restic"), {"env": environment(home, tmp_path), "seconds": 300.0}
    files = make_tree(tmp_path / "files", 25, BACKUP_BYTES // 25)
    run([restic, "init"], **given)
    killing = threading.Thread(target=_kill_in_the_middle, args=(home, BACKUP_BYTES))
    killing.start()
    run([restic, "backup", "files"], cwd=tmp_path, **given)
    killing.join()
    assert not home.nodes[2].is_running
    shutil.rmtree(files / "03")
    run([restic, "backup", "files"], cwd=tmp_path, **given)
    run([restic, "forget", "--keep-last", "1", "--prune"], **given)
    run([restic, "check", "--read-data"], **given)
    run([restic, "restore", "latest", "--target", tmp_path / "restored"], **given)
    assert_same(files, tmp_path / "restored/files")


def _kill_in_the_middle(home: GatewayPool, size_bytes: int) -> None:
    def stored_bytes() -> int:
        return sum(int(entry["size_bytes"]) for entry in home.status()["entries"])

    wait_for(lambda: stored_bytes() > size_bytes // 4, 200, "the middle of the backup", tolerated=())
    home.nodes[2].kill()


@pytest.mark.release(reason="it fills a pool for an outside program; CI runs other such programs")
def test_rclone_copies_2000_files_both_ways_with_their_dates_while_another_machine_dies(
    home: GatewayPool, tmp_path: Path
) -> None:
    rclone, given = tool("rclone", "apt-get install rclone"), {"env": environment(home, tmp_path), "seconds": 300.0}
    files = make_tree(tmp_path / "files", 2000, 3000)
    killing = threading.Thread(target=_kill_in_the_middle, args=(home, 2000 * 3000))
    killing.start()
    run([rclone, "copy", files, "pool:stuff/in"], **given)
    killing.join()
    assert not home.nodes[2].is_running
    run([rclone, "delete", "pool:stuff/in/07"], **given)  # by mistake
    home.nodes[0].client.command("undelete", {"path": "stuff/in/07"})
    run([rclone, "check", files, "pool:stuff/in"], **given)
    again = run([rclone, "sync", "-v", files, "pool:stuff/in"], **given).stderr.decode()
    assert "There was nothing to transfer" in again
    run([rclone, "copy", "pool:stuff/in", tmp_path / "back"], **given)
    assert_same(files, tmp_path / "back")
    dates = [
        {path.name: path.stat().st_mtime_ns for path in folder.rglob("*.bin")} for folder in (files, tmp_path / "back")
    ]
    assert dates[0] == dates[1]
    run([rclone, "purge", "pool:stuff/in"], **given)
    assert not run([rclone, "lsf", "-R", "pool:stuff"], **given).stdout


@pytest.mark.release(reason="it fills a pool for an outside program; CI runs other such programs")
@pytest.mark.parametrize("scheme", ["http", "https"])
def test_boto3_with_large_files_and_many_keys(home: GatewayPool, tmp_path: Path, scheme: str) -> None:
    data = random.Random(1).randbytes(100_000_000)
    s3, other = [client(home, (home.urls if scheme == "http" else home.tls_urls)[at], tmp_path) for at in (0, 1)]
    s3.create_bucket(Bucket="b")
    s3.upload_fileobj(io.BytesIO(data), "b", "large", Config=TransferConfig(multipart_chunksize=8 * 1024 * 1024))
    wait_for(lambda: _size(other, "b", "large") == len(data), what="the other machine to know it", tolerated=())
    target = io.BytesIO()
    other.download_fileobj("b", "large", target)
    assert target.getvalue() == data
    with ThreadPoolExecutor(8) as pool:
        keys = [f"{number % 5}/{number:04}" for number in range(2500)]
        list(pool.map(lambda key: s3.put_object(Bucket="b", Key=key, Body=b"x"), keys))
    pages = list(s3.get_paginator("list_objects_v2").paginate(Bucket="b"))
    assert [len(page["Contents"]) for page in pages] == [1000, 1000, 501]
    assert len(s3.list_objects_v2(Bucket="b", Delimiter="/")["CommonPrefixes"]) == 5
    assert len(s3.list_objects_v2(Bucket="b", Prefix="3/", Delimiter="/")["Contents"]) == 500


@pytest.mark.release(reason="it fills a pool for an outside program; CI runs other such programs")
def test_what_two_programs_write_to_machines_that_are_parted_is_all_there_afterwards(tmp_path: Path) -> None:
    with GatewayPool(tmp_path / "home", 2, 100_000_000) as home:
        clients = [client(home, url, tmp_path) for url in home.urls]
        pids = [node.process.pid for node in home.nodes]
        try:
            for at, s3 in enumerate(clients):  # only one runs at a time
                os.kill(pids[1 - at], signal.SIGSTOP)
                os.kill(pids[at], signal.SIGCONT)
                s3.create_bucket(Bucket="b")
                for key in ("plan.odt", f"own{at}"):
                    s3.put_object(Bucket="b", Key=key, Body=f"{key} of n{at}".encode())
        finally:
            for pid in pids:
                os.kill(pid, signal.SIGCONT)
        wait_for(
            lambda: all(s3.list_objects_v2(Bucket="b")["KeyCount"] == 4 for s3 in clients),
            what="all names on both",
            tolerated=(),
        )
        wait_for(
            lambda: all(home.status(at)["health"] == "healthy" for at in range(2)), what="all copies", tolerated=()
        )
        for s3 in clients:
            keys = [each["Key"] for each in s3.list_objects_v2(Bucket="b")["Contents"]]
            assert {key.partition(",")[0]: s3.get_object(Bucket="b", Key=key)["Body"].read() for key in keys} == {
                "own0": b"own0 of n0", "own1": b"own1 of n1", "plan.odt": b"plan.odt of n1", "plan (from n0": b"plan.odt of n0",
            }  # fmt: skip


def _size(s3: Any, bucket: str, key: str) -> int:
    found = (
        s3.list_objects_v2(Bucket=bucket, Prefix=key)
        if bucket in [b["Name"] for b in s3.list_buckets()["Buckets"]]
        else {}
    )
    return sum(each["Size"] for each in found.get("Contents", ()))
