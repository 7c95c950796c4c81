"""Imports and exports IPFS content: CAR files, and pulls from gateways and IPFS nodes."""
