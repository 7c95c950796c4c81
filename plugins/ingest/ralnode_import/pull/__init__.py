"""This package pulls a DAG from outside the pool, for `ralnode add --from PLACE CID`. Every block is verified, and an
interrupted pull can resume.

puller.py chooses a block client: that of a gateway plugin for IPFS nodes, or gateway.py for HTTP, whose blocking work
is in internal/http_client.py. pull.py walks the DAG with either client, and carstream.py filters the CAR streams that it receives.
"""
