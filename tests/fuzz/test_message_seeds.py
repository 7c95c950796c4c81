"""The checks of the parsers of calls and uploads hold near their seeds. This needs no fuzzer."""

import pytest
from parsers.message_checks import CHECKS, seeds


@pytest.mark.parametrize("name", CHECKS)
def test_a_message_that_is_cut_short_or_has_a_changed_byte_is_read_rightly_or_refused(name: str) -> None:
    for seed in seeds()[name]:
        for at in range(len(seed) + 1):
            CHECKS[name](seed[:at])
            CHECKS[name](seed[:at] + b"\xff" + seed[at + 1 :])
