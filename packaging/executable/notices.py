"""Makes the licence notices of an executable from the files that PyInstaller puts into it.

Each file is traced to a Python package, Python itself, or a package of Debian or conda-forge. A file without a known origin
or licence is marked with `UNREVIEWED`. The build then warns, and packaging/release refuses the executable.
"""

from __future__ import annotations

import json
import os
import platform
import re
import shutil
import subprocess
import sys
import sysconfig
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from importlib import metadata
from pathlib import Path

UNREVIEWED = "LICENCE NOT REVIEWED"
COMMON_LICENCES = Path("/usr/share/common-licenses")
LICENCE_FILE = re.compile(r"\.dist-info/(licen[cs]e|copying|notice|authors)", re.IGNORECASE)
SHARED_LIBRARY = re.compile(r"(lib[\w+]+)[-.\da-ft]*\.so[.\d]*")
GPL = re.compile(r"\bA?GPL|GNU (Affero )?General Public", re.IGNORECASE)
LIBRARIES_BY_LICENCE = {
    "0BSD or public domain": "liblzma libsqlite3",
    "Apache-2.0": "libcrypto libssl",
    "BSD": "libopenjp2 libmpdec libscipy_openblas64_ libsharpyuv libuuid libwebp libwebpdemux libwebpmux libzstd",
    "bzip2-1.0.6": "libbz2",
    "GPL-3.0-or-later WITH GCC-exception-3.1, source at https://gcc.gnu.org": "libgfortran",
    "IJG AND BSD-3-Clause": "libjpeg",
    "LGPL-2.1-or-later, source at https://gcc.gnu.org": "libquadmath",
    "libtiff": "libtiff",
    "MIT": "libexpat libffi liblcms2 libncursesw libpanelw libtinfo libtinfow libXau libxcb",
    "PSF-2.0": "libpython3",
    "Zlib": "libz",
}
"""The bundled shared libraries, by licence. A package's licence files do not tell a library's licence, because they
cover the package's whole source, which often includes tools under the GPL.
"""

PACKAGE_LICENCES = {
    "pyinstaller": "GPL-2.0-or-later WITH Bootloader-exception for the loader, Apache-2.0 for the run-time hooks",
    "pyinstaller-hooks-contrib": "Apache-2.0 for the run-time hooks",
}
"""These packages are under the GPL, but the parts that go into an executable may be distributed under any terms."""

SQLITE_BLESSING = "blessing"
"""The SPDX name of SQLite's dedication to the public domain. It asks for no notice, and conda-forge ships no text."""


@dataclass
class Component:
    """A piece of software of which at least one file is in the executable."""

    title: str
    licence: str
    source: str
    texts: list[Path]
    files: list[Path] = field(default_factory=list)
    declared_parts: list[str] = field(default_factory=list)

    def summary(self) -> str:
        libraries = sorted({file.name for file in self.files if SHARED_LIBRARY.fullmatch(file.name)})
        is_documented = self.texts or self.licence == SQLITE_BLESSING
        lines = [f"{self.title}: {self.licence if is_documented else UNREVIEWED}"]
        return "\n".join(lines + [f"    {name}: {library_licence(name)}" for name in libraries])

    def section(self) -> str:
        paragraphs = [heading(self.title), f"Source: {self.source}"]
        if self.declared_parts:
            paragraphs.append("\n    ".join(["The package's bill of materials names:", *self.declared_parts]))
        return "\n\n".join(paragraphs + [text.read_text("utf-8", "replace").rstrip() for text in self.texts])


def heading(title: str) -> str:
    return f"{'=' * 79}\n{title}\n{'=' * 79}"


def library_licence(file_name: str) -> str:
    name = SHARED_LIBRARY.sub(r"\1", file_name)
    return next((licence for licence, names in LIBRARIES_BY_LICENCE.items() if name in names.split()), UNREVIEWED)


def package_licence(package: metadata.Distribution, texts: list[Path]) -> str:
    """Return the licence that a package declares, or else the first line of its licence text."""
    fields = package.metadata
    classifiers = [each.split(" :: ")[-1] for each in fields.get_all("Classifier", []) if each.startswith("License")]
    declared = fields.get("License-Expression") or ", ".join(classifiers) or fields.get("License")
    text = declared or (texts[0].read_text("utf-8", "replace") if texts else UNREVIEWED)
    licence = text.strip().partition("\n")[0]
    return PACKAGE_LICENCES.get(package.name) or marked_if_gpl(licence)


def marked_if_gpl(licence: str) -> str:
    return f"{licence} ({UNREVIEWED})" if GPL.search(licence) else licence


def declared_parts(files: Iterable[Path]) -> Iterator[str]:
    """Yield the required components in a wheel's CycloneDX files, which also name the code that it links statically."""
    for file in files:
        if file.parent.name == "sboms" and file.suffix == ".json":
            for part in json.loads(file.read_bytes()).get("components", []):
                if part.get("scope", "required") != "required":
                    continue  # Pillow also names libraries that it could be built with.
                licences = [each.get("license", each) for each in part.get("licenses", [])]
                names = [each.get("expression") or each.get("id") or each.get("name", "") for each in licences]
                yield f"{part['name']} {part.get('version', '')}  {', '.join(names)}".strip()


def python_packages(files: set[Path]) -> Iterator[Component]:
    for package in sorted(metadata.distributions(), key=lambda each: each.name.lower()):
        installed = sorted((Path(package.locate_file(each)) for each in package.files or []), key=str)
        if bundled := [file for file in installed if file in files]:
            texts = [file for file in installed if LICENCE_FILE.search(str(file))]
            source = f"https://pypi.org/project/{package.name}/{package.version}/#files"
            title, parts = f"{package.name} {package.version}", sorted(set(declared_parts(installed)))
            yield Component(title, package_licence(package, texts), source, texts, bundled, parts)


def dpkg_query(*arguments: str) -> list[str]:
    """Return the lines that dpkg-query prints, or none on a system without it."""
    if not shutil.which("dpkg-query"):
        return []
    return subprocess.run(["dpkg-query", *arguments], capture_output=True, text=True, check=False).stdout.splitlines()


def debian_packages(files: set[Path]) -> Iterator[Component]:
    # dpkg may know a file in /usr/lib by its path in /lib, or the other way round.
    libraries = {
        prefix + os.path.realpath(file).removeprefix("/usr"): file
        for file in files
        if SHARED_LIBRARY.fullmatch(file.name)
        for prefix in ("", "/usr")
    }
    owned: dict[str, list[Path]] = {}
    for line in dpkg_query("--search", *libraries):
        package, _, path = line.partition(": ")
        if " " not in package:  # other lines tell of diversions
            owned.setdefault(package, []).append(libraries[path])
    for package, bundled in sorted(owned.items()):
        (line,) = dpkg_query("--show", "-f", "${Package} ${source:Package} ${source:Version}", package)
        name, source, version = line.split()
        texts = list(Path("/usr/share/doc", name).glob("copyright"))
        yield Component(f"{name} {version}", "system package", f"apt-get source {source}={version}", texts, bundled)


def python_itself(files: set[Path]) -> Iterator[Component]:
    library = Path(sysconfig.get_path("stdlib"))
    bundled = [
        file
        for file in files
        if file.name.startswith("libpython3") or (file.is_relative_to(library) and "site-packages" not in file.parts)
    ]
    title, texts = f"Python {platform.python_version()}", list(library.glob("LICENSE.txt"))
    yield Component(title, "PSF-2.0", "https://www.python.org/downloads/source/", texts, bundled)


def conda_packages(files: set[Path]) -> Iterator[Component]:
    """Yield the packages of the conda environment that Python comes from."""
    prefix = Path(sys.base_prefix)
    for record in sorted(prefix.glob("conda-meta/*.json")):
        package = json.loads(record.read_bytes())
        if bundled := sorted(files & {prefix / name for name in package["files"]}):
            name, version = package["name"], package["version"]
            folder = prefix / "licences" / record.stem  # support/python.sh copies the texts of the pinned Python here
            if not folder.is_dir() and (cached := package.get("extracted_package_dir")):
                folder = Path(cached, "info/licenses")
            texts = sorted(file for file in folder.rglob("*") if file.is_file())
            source = f"the recipe in the conda package {name}={version}={package['build']}"
            yield Component(f"{name} {version}", marked_if_gpl(package["license"]), source, texts, bundled)


def notices(files: Iterable[Path]) -> str:
    """Return a list of the components that these files belong to, followed by their licence texts."""
    remaining, components = set(files), []
    for find in (python_packages, debian_packages, python_itself, conda_packages):
        components += find(remaining)
        remaining -= {file for each in components for file in each.files}
    summary = [each.summary() for each in components] + [f"{file.name}: {UNREVIEWED}" for file in sorted(remaining)]
    for entry in summary:
        if UNREVIEWED in entry:
            print(f"warning: {entry}", file=sys.stderr)
    sections = "\n\n".join(each.section() for each in components)
    # Debian's texts only refer to the common licences, and some wheels name the LGPL without including it.
    common = {"Apache-2.0", "GPL-3", "LGPL-2.1", "LGPL-3", *re.findall(r"common-licenses/([\w.-]*\w)", sections)}
    appendix = [
        f"{heading(str(file))}\n\n{file.read_text('utf-8')}"
        for file in sorted(COMMON_LICENCES.glob("*"))
        if file.name in common
    ]
    introduction = (
        f"ralnode is under the Apache License 2.0. Its executable for {platform.machine()} also contains\n"
        "the software in this list. The licence texts and the sources follow the list."
    )
    return "\n\n".join([introduction, "\n".join(summary), sections, *appendix]) + "\n"
