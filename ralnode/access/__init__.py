"""The credentials that are valid on every machine of a pool: users, keys for programs and shared links.

Each credential stands for a `ralnode.api.access.Grant`, which decides what its holder may do. The credentials are
stored as hidden rows; namespace/model/ has their forms. Read users.py first, and then keys.py and shared_links.py.
namespace/renames/rights.py lets their rights follow a renamed folder.
"""
