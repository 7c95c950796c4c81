"""The lock file fits pyproject.toml, and nothing is installed from it without its hash."""

import hashlib
import re
import subprocess
import sys
import tomllib
import zipfile
from importlib import metadata
from pathlib import Path

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

ROOT = Path(__file__).parents[2]
LOCK = (ROOT / "packaging/requirements.lock").read_text()
PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())
WANTED = {
    "base": PROJECT["build-system"]["requires"] + PROJECT["project"]["dependencies"],
    **PROJECT["project"]["optional-dependencies"],
    "fuzz": PROJECT["dependency-groups"]["fuzz"],  # the group `dev` only names the extra
}
RENEW = "run `sh packaging/lock`"


def applicable(lines, environment):
    requirements = map(Requirement, lines)
    return [each for each in requirements if not each.marker or each.marker.evaluate({"extra": "", **environment})]


def locked_versions(section, environment):
    """Return the version of each package that an environment with this section gets."""
    text = "".join(re.findall(rf"(?m)^# \[(?:base|{section})\]\n((?:.+\n)+)", LOCK))
    pins = applicable(re.findall(r"(?m)^(\w.*) \\$", text), environment)
    versions = {pin.name: str(pin.specifier).removeprefix("==") for pin in pins}
    assert len(versions) == len(pins), "a package is locked twice"
    return versions


def unsatisfied(requirements, versions):
    return [
        str(each)
        for each in requirements
        if (name := canonicalize_name(each.name)) not in versions or versions[name] not in each.specifier
    ]


@pytest.mark.parametrize("processor", ["x86_64", "aarch64"])
@pytest.mark.parametrize("python", ["3.14", "3.15"])
def test_the_lock_satisfies_every_requirement(python, processor):
    environment = {"python_version": python, "python_full_version": f"{python}.0", "platform_machine": processor}
    for section, lines in WANTED.items():
        assert unsatisfied(applicable(lines, environment), locked_versions(section, environment)) == [], RENEW


def test_the_lock_has_what_its_installed_packages_require():
    versions = locked_versions("dev", {})
    installed = [
        each for each in metadata.distributions() if versions.get(canonicalize_name(each.name)) == each.version
    ]
    assert installed
    for package in installed:
        assert unsatisfied(applicable(package.requires or [], {}), versions) == [], RENEW


def test_the_lock_keeps_a_typer_that_starts_without_pydantic():
    assert "pydantic" not in locked_versions("base", {})


def test_the_executable_gets_a_numpy_that_runs_on_every_x86_64():
    python = (ROOT / ".python-version").read_text().strip()
    environment = {"python_version": python, "python_full_version": f"{python}.0", "platform_machine": "x86_64"}
    assert unsatisfied([Requirement("numpy<2.4")], locked_versions("build", environment)) == []


def test_the_lock_holds_only_pins_with_hashes_and_names_no_address():
    pin = r"[a-z0-9-]+==[\w.]+( ; [\w .'<>=!()]+)?( \\\n    --hash=sha256:[0-9a-f]{64})+\n"
    assert re.sub(rf"(?m)^({pin}|# .*\n|\n)", "", LOCK) == ""
    assert "://" not in LOCK


@pytest.mark.slow
@pytest.mark.parametrize("is_genuine", [True, False])
def test_only_the_chosen_section_is_installed_and_only_with_its_hash(tmp_path, is_genuine):
    wheel = tmp_path / "sample-1-py3-none-any.whl"
    with zipfile.ZipFile(wheel, "w") as archive:
        archive.writestr("sample-1.dist-info/METADATA", "Metadata-Version: 2.1\nName: sample\nVersion: 1\n")
        archive.writestr("sample-1.dist-info/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\n")
        archive.writestr("sample-1.dist-info/RECORD", "")
    digest = hashlib.sha256(wheel.read_bytes() if is_genuine else b"another file").hexdigest()
    (tmp_path / "lock").write_text(f"# [base]\nsample==1 \\\n    --hash=sha256:{digest}\n\n# [dev]\nabsent==1\n")
    script = '. "$0"; LOCK=lock; install_locked base "$1" -m pip install --no-index --find-links . --target into'
    command = ["sh", "-euc", script, ROOT / "packaging/support/python.sh", sys.executable]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert (done.returncode == 0, (tmp_path / "into/sample-1.dist-info").exists()) == (is_genuine, is_genuine)
    assert is_genuine or "DO NOT MATCH THE HASHES" in done.stderr
