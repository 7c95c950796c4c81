"""Runs ralnode's commands, and talks to the control socket."""
