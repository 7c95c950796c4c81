"""The container image: its layout and digests; and a node that runs in it, where `sh packaging/image` has made one."""

from __future__ import annotations

import gzip
import hashlib
import io
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tarfile
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
import yaml
from waits import LIMIT_SECONDS, wait_for

from ralnode.core.config.effective import load as load_config

ROOT = Path(__file__).parents[2]
BUILT = sorted((ROOT / "dist").glob("ralnode-*.tar"), key=lambda path: path.stat().st_mtime)


@dataclass(frozen=True)
class Image:
    """The files of an image, and what its manifest says."""

    files: dict[str, bytes]

    @classmethod
    def read(cls, data: bytes) -> Image:
        with tarfile.open(fileobj=io.BytesIO(data)) as archive:
            opened = ((entry.name, archive.extractfile(entry)) for entry in archive)
            return cls({name: file.read() for name, file in opened if file})

    def json(self, name: str) -> Any:
        return json.loads(self.files[name])

    def blob(self, descriptor: dict[str, Any]) -> bytes:
        data = self.files[f"blobs/{descriptor['digest'].replace(':', '/')}"]
        assert len(data) == descriptor["size"]
        return data

    @property
    def manifest(self) -> Any:
        return json.loads(self.blob(self.json("index.json")["manifests"][0]))

    @property
    def config(self) -> Any:
        return json.loads(self.blob(self.manifest["config"]))

    @property
    def layer(self) -> bytes:
        (only,) = self.manifest["layers"]
        return gzip.decompress(self.blob(only))


def make(folder: Path, names: list[str]) -> bytes:
    """An image of a small program, whose files are written in the order of `names`."""
    program = folder / "program"
    (program / "_internal/share").mkdir(parents=True)
    (program / "_internal/share/build").write_text("1.2.3 2026-12-01T10:00:00Z\n")
    shutil.copy("/bin/true", program / "ralnode")
    for name in names:
        (program / "_internal" / name).write_text(name)
    subprocess.run(
        [sys.executable, ROOT / "packaging/generate/make_image.py", program, folder], check=True, capture_output=True
    )
    (made,) = folder.glob("ralnode-1.2.3-*.tar")
    return made.read_bytes()


@pytest.fixture(scope="module")
def small(tmp_path_factory: pytest.TempPathFactory) -> bytes:
    return make(tmp_path_factory.mktemp("small"), ["a", "b"])


@pytest.mark.slow
def test_the_same_program_gives_the_same_image(small: bytes, tmp_path: Path) -> None:
    assert make(tmp_path, ["b", "a"]) == small


@pytest.mark.slow
def test_every_blob_has_the_digest_that_names_it(small: bytes) -> None:
    image = Image.read(small)
    blobs = {name: data for name, data in image.files.items() if name.startswith("blobs/")}
    assert len(blobs) == 3
    assert all(name == f"blobs/sha256/{hashlib.sha256(data).hexdigest()}" for name, data in blobs.items())
    assert image.config["rootfs"]["diff_ids"] == [f"sha256:{hashlib.sha256(image.layer).hexdigest()}"]


def test_docker_load_and_oci_tools_find_the_same_image(small: bytes) -> None:
    image = Image.read(small)
    (docker,) = image.json("manifest.json")
    assert json.loads(image.files[docker["Config"]]) == image.config
    assert [gzip.decompress(image.files[path]) for path in docker["Layers"]] == [image.layer]
    assert docker["RepoTags"] == ["ralnode:latest", "ralnode:1.2.3"]
    assert len({each["digest"] for each in image.json("index.json")["manifests"]}) == 1
    assert image.json("oci-layout") == {"imageLayoutVersion": "1.0.0"}


def test_the_image_has_the_libraries_that_the_program_needs(small: bytes, tmp_path: Path) -> None:
    with tarfile.open(fileobj=io.BytesIO(Image.read(small).layer)) as archive:
        names = set(archive.getnames())
    assert any(re.fullmatch(r".*/libc\.so\.6", name) for name in names)
    assert any(re.fullmatch(r"lib.*/ld-linux.*", name) for name in names)


def test_the_compose_file_sets_only_options_that_exist(tmp_path: Path) -> None:
    text = (ROOT / "packaging/compose.yaml").read_text()
    uncommented = re.sub(r"^( +)# (?=RALNODE_)", r"\1", text, flags=re.MULTILINE)
    environ = yaml.safe_load(uncommented)["services"]["ralnode"]["environment"]
    config = load_config({"HOME": str(tmp_path), **environ}, hostname="attic", is_root=False)
    assert {"RALNODE_CAPACITY", "RALNODE_NAME", "RALNODE_JOIN_CODE", "RALNODE_SOURCES_DIR"} <= set(environ)
    assert config.warnings == ()
    assert config.node.capacity_bytes == 500_000_000_000


@dataclass(frozen=True)
class Container:
    """The image's own root file system, in namespaces of its own, with its own user and environment, as Docker runs it."""

    root: Path
    config: dict[str, Any]

    @property
    def _environment(self) -> dict[str, str]:
        return dict(word.split("=", 1) for word in self.config["Env"])

    def start(self) -> subprocess.Popen[bytes]:
        prepare = 'ip link set lo up; mount -t proc proc "$1/proc"; mount --rbind /dev "$1/dev"; shift; exec chroot --userspec="$@"'
        words = [
            "unshare",
            "--mount",
            "--net",
            "--pid",
            "--fork",
            "--kill-child",
            "sh",
            "-ec",
            prepare,
            "sh",
            self.root,
        ]
        command = [self.config["User"], self.root, *self.config["Entrypoint"], *self.config["Cmd"]]
        environ = self._environment | {"RALNODE_CAPACITY": "100MB", "RALNODE_NAME": "nas"}
        return subprocess.Popen([*words, *command], env=environ, stdin=subprocess.DEVNULL)

    def run(self, pid: str, *words: str) -> subprocess.CompletedProcess[bytes]:
        """As `docker exec` does."""
        user, group = self.config["User"].split(":")
        enter = [
            "nsenter",
            f"--target={pid}",
            "--mount",
            "--net",
            "--pid",
            "--root",
            f"--setuid={user}",
            f"--setgid={group}",
        ]
        return subprocess.run([*enter, *words], env=self._environment, capture_output=True, timeout=LIMIT_SECONDS)


@pytest.fixture
def container(tmp_path: Path) -> Container:
    if not BUILT:
        pytest.skip("no image to start: `sh packaging/image` makes one")
    if os.geteuid() != 0 or subprocess.run(["unshare", "--mount", "--net", "true"], capture_output=True).returncode:
        pytest.skip("starting the image needs root and namespaces")
    image = Image.read(BUILT[-1].read_bytes())
    root = tmp_path / "root"
    for folder in ("proc", "dev"):
        (root / folder).mkdir(parents=True)
    subprocess.run(["tar", "-xp", "--numeric-owner", "-C", root], input=image.layer, check=True)
    return Container(root, image.config["config"])


@pytest.fixture
def running(container: Container) -> Iterator[subprocess.Popen[bytes]]:
    process = container.start()
    yield process
    process.kill()  # and with it the node
    process.wait()


@pytest.mark.slow
def test_a_node_in_the_image_stores_a_file_and_stops_when_docker_says(
    container: Container, running: subprocess.Popen[bytes]
) -> None:
    health = container.config["Healthcheck"]["Test"][1:]
    children = Path(f"/proc/{running.pid}/task/{running.pid}/children")

    def find_healthy_node() -> str | None:
        assert running.poll() is None, f"exit code {running.poll()}"
        node = children.read_text().strip()  # process 1 in its namespace
        return node if node and container.run(node, *health).returncode == 0 else None

    time.sleep(1)  # until the child has entered its namespaces
    node = wait_for(find_healthy_node, what="the health check", pause_seconds=1)
    photo = os.urandom(3_000_000)
    (container.root / "tmp/photo.jpg").write_bytes(photo)
    added = container.run(node, "ralnode", "add", "/tmp/photo.jpg")
    assert added.returncode == 0, added
    assert container.run(node, "ralnode", "cat", "photo.jpg").stdout == photo
    os.kill(int(node), signal.SIGTERM)
    assert running.wait(LIMIT_SECONDS) == 0
