package walstore

import "io/fs"

// isPrivate is true: on Windows, the places are in the user's profile, and inherit its access list.
func isPrivate(fs.FileInfo) bool { return true }
