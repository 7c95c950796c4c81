"""The mount with rclone over WebDAV. It is the fallback for settings and nodes that the native mount cannot serve."""
