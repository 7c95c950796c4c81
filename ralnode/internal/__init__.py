"""Interfaces for the plugins that are bundled with ralnode. Unlike `ralnode.api`, they may change in any release."""
