"""Made-up inputs, such as files, pictures, names and certificates."""
