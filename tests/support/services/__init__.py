"""Machines on which ralnode's systemd units run, under a real systemd or a small substitute."""
