package tusdlock

import (
	"path"
	"slices"
	"strings"
)

// usualDirectory is where the manual puts arbiters' records. It also covers those of other services in the bucket.
const usualDirectory = "raftlock/"

// canNameRecord reports whether tusd's S3 store could resolve an upload ID to the arbiter's key, or to
// the object beside it. For a DELETE, that store removes the object without asking whether it is an upload.
// Its ObjectPrefix is not known here, so each end of the key counts. key is "" if it is not known either.
func canNameRecord(id, key string) bool {
	object, _, isOfS3 := strings.CutLast(id, "+") // the rest is the ID of a multipart upload
	if !isOfS3 {
		return false
	}
	// Some servers clean a key like a path.
	object = strings.ReplaceAll(object, `\`, "/")
	if slices.Contains(strings.Split(object, "/"), "..") {
		return true
	}
	object = path.Clean("/" + object)
	if object == "/" || strings.HasPrefix(object+"/", "/"+usualDirectory) {
		return true
	}
	for _, deleted := range []string{object, object + ".info", object + ".part"} {
		isOnPath := strings.Contains("/"+key+"/", deleted+"/") // a directory is an object for some servers
		if isOnPath || strings.HasSuffix("/"+key+".check", deleted) {
			return true
		}
	}
	return false
}
