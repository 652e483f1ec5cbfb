package s3test

import (
	"net/http"
	"strings"
	"time"
)

// Habits are the ways in which servers and buckets differ.
type Habits struct {
	UnquotedETags     bool          // If-Match must have no quotes, as with Ceph
	WriteGap          time.Duration // a write so soon after the last one of its key gets 429, as with Cloudflare R2
	Versioning        bool
	FalseVersions     bool // it names versions but keeps none, so deleting any of them deletes the object
	DemandsEncryption bool // a policy denies writes that do not ask for it
	PublicReads       bool
	PublicWrites      bool
	PublicDeletes     bool
	NoLogin           bool   // it takes any key, and none
	Server            string // its name in the header of each answer
	Location          string // what GetBucketLocation returns
	IsPublic          string // what GetBucketPolicyStatus returns, which is denied if this is empty
}

// refusal applies the bucket's policy. The status is 0 if that allows the request.
func (h Habits) refusal(r *http.Request) (status int, code string) {
	login := r.Header.Get("Authorization")
	isPublic := map[string]bool{http.MethodGet: h.PublicReads, http.MethodPut: h.PublicWrites, http.MethodDelete: h.PublicDeletes}[r.Method]
	isWrite, asksForEncryption := r.Method == http.MethodPut, r.Header.Get("X-Amz-Server-Side-Encryption") != ""
	switch {
	case h.NoLogin:
	case login != "" && !strings.Contains(login, "Credential="+AccessKey+"/"):
		return http.StatusForbidden, "InvalidAccessKeyId"
	case login == "" && !isPublic, h.DemandsEncryption && isWrite && !asksForEncryption:
		return http.StatusForbidden, "AccessDenied"
	case asksForEncryption && !isWrite:
		return http.StatusBadRequest, "InvalidArgument"
	}
	return 0, ""
}

// meetsConditions takes the ETag "" for a missing object.
func (h Habits) meetsConditions(r *http.Request, etag string) bool {
	if h.UnquotedETags {
		etag = strings.Trim(etag, `"`)
	}
	if wanted := r.Header.Get("If-Match"); wanted != "" && wanted != etag {
		return false
	}
	return etag == "" || r.Header.Get("If-None-Match") != "*"
}
