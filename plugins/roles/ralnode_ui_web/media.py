"""The media types that the page shows inline, chosen by file extension, and the types that get a thumbnail.

This is an allow list: `content.py` sends every other file as a download.
"""

from __future__ import annotations

from typing import Final

HEIC: Final = "image/heic"
"""The type of HEIC photos, which most browsers cannot show. The page shows a preview in their place."""
PDF: Final = "application/pdf"
TEXT: Final = "text/plain; charset=utf-8"
_TYPES: Final = {
    "image/jpeg": "jpg jpeg",
    "image/png": "png",
    "image/gif": "gif",
    "image/webp": "webp",
    "image/avif": "avif",
    HEIC: "heic heif",
    "image/svg+xml": "svg",
    "video/mp4": "mp4 m4v mov",
    "video/webm": "webm mkv",
    "audio/mpeg": "mp3",
    "audio/mp4": "m4a aac",
    "audio/ogg": "ogg oga opus",
    "audio/flac": "flac",
    "audio/wav": "wav",
    PDF: "pdf",
    TEXT: "txt md log csv json yaml yml toml ini srt",
}
_BY_ENDING: Final = {ending: kind for kind, endings in _TYPES.items() for ending in endings.split()}
_ICONS: Final = {
    "pdf": "pdf",
    "document": "txt md log srt doc docx odt rtf pages epub ppt pptx odp",
    "table": "csv xls xlsx ods numbers",
    "code": "json yaml yml toml ini xml html css js py sh c h rs go",
    "archive": "zip tar gz tgz xz zst bz2 7z rar iso img dmg",
}
_ICON_BY_ENDING: Final = {ending: icon for icon, endings in _ICONS.items() for ending in endings.split()}

DECODED: Final = frozenset({"image/jpeg", "image/png", "image/gif", "image/webp", HEIC})
"""The types that `thumbnail_worker.py` decodes into thumbnails."""
PREVIEWED: Final = DECODED - {"image/gif"}
"""The types of which the viewer shows a smaller preview. A GIF would lose its animation."""


def type_of(name: str) -> str:
    """Return the media type for a file name, without trusting the content. Return "" for a type that a browser cannot
    show or might run.
    """
    return _BY_ENDING.get(name.rpartition(".")[2].casefold(), "") if "." in name else ""


def icon_of(name: str) -> str:
    """Return the name of the icon for a file, from `templates/parts/icons.html`."""
    kind = type_of(name).partition("/")[0]
    if kind in ("image", "video", "audio"):
        return kind
    return _ICON_BY_ENDING.get(name.rpartition(".")[2].casefold(), "file") if "." in name else "file"
