"""`python -m chaos.household FOLDER`, as `campaign` starts it."""

import sys
from pathlib import Path

from chaos.household.trial import Household
from chaos.trial import main

main(Path(sys.argv[1]), Household)
