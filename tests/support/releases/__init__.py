"""Earlier releases, and the scripts that record their data and interfaces."""
