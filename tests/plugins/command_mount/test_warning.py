"""Whoever mounts the pool for writing is told what can be lost."""

import signal

import pytest

from ralnode.cli.main import main


@pytest.mark.parametrize("flags", [[], ["--unit"], ["--read-only"], ["--read-only", "--unit"]], ids=" ".join)
def test_only_a_writable_mount_warns_that_it_can_lose_changes(flags, tmp_path, monkeypatch, capsys):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setattr(signal, "signal", lambda *_: None)
    main(["--socket", str(tmp_path / "no node"), "mount", str(tmp_path / "pool"), *flags])
    out, err = capsys.readouterr()
    assert ("can lose changes" in err) == ("--read-only" not in flags) and "can lose" not in out
