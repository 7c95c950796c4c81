"""Gives the plugin host the functions that adapt a plugin written for an earlier release of this API.

This module is private: it is no part of the released interface. core/plugins/construction.py calls the functions.
"""

from ralnode.compat.api.plugins import adapt, adapt_context, check_supported

__all__ = ["adapt", "adapt_context", "check_supported"]
