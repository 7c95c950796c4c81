"""The reader's cache of small files is bounded, and evicts the least recently used file."""

from ralnode.blocks.reader import RECENT_FILE_BYTES_MAX, RECENT_TOTAL_BYTES_MAX, RecentFiles


def test_what_was_read_longest_ago_goes_first() -> None:
    recent, content = RecentFiles(), bytes(RECENT_FILE_BYTES_MAX)
    for number in range(200):
        recent.put(bytes([number]), content)
        assert recent.get(b"\0") == content
    kept = [number for number in range(1, 200) if recent.get(bytes([number]))]
    assert kept == list(range(200 - len(kept), 200))
    assert RECENT_TOTAL_BYTES_MAX // 2 < len(kept) * RECENT_FILE_BYTES_MAX < RECENT_TOTAL_BYTES_MAX


def test_a_large_file_is_not_kept() -> None:
    recent = RecentFiles()
    recent.put(b"large", bytes(RECENT_FILE_BYTES_MAX + 1))
    assert recent.get(b"large") is None
