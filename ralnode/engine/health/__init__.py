"""Works out how safe the files are, and builds the status that users read."""
