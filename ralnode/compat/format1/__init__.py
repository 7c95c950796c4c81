"""Data of format 1, which had a catalogue of signed records where there is now a table of names."""
