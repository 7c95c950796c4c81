"""Properties that parsers must have for any input, which Hypothesis and the fuzzer both check."""
