"""The node as a process: signals, systemd, logs, memory."""
