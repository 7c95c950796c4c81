"""Disks that fail, rot or lose their power, and real file systems on images."""
