"""The node's side of `ralnode smb enable`. It gives the root helper in smb/ the users, their rights and their hashes."""
