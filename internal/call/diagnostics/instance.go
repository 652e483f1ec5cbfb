package diagnostics

import (
	"regexp"
	"strings"
)

// maxID is how much of a ClientID a job's history stores. It also leaves room for the longest identity.
const maxID = 100

// WithInstance appends "@" and an instance's name to a generated ClientID. If the result is too long,
// the host loses its end. If that is not enough, or the name has the separator of identities, the ID stays.
func WithInstance(id, instance string) string {
	const head, tail = 11, 24 // cover a prefix such as "mutex-keep-", and the random part with a counter
	excess := len(id) + 1 + len(instance) - maxID
	switch {
	case instance == "" || strings.Contains(instance, "::"):
		return id
	case excess <= 0:
		return id + "@" + instance
	case len(id)-excess < head+tail:
		return id
	}
	return strings.ToValidUTF8(id[:len(id)-tail-excess]+id[len(id)-tail:], "") + "@" + instance
}

var instanceSuffix = regexp.MustCompile(`[A-Z2-7]{16}[0-9]*@(.+)$`)

// InstanceIn returns the name that WithInstance has put into a ClientID, or "".
func InstanceIn(clientID string) string {
	if found := instanceSuffix.FindStringSubmatch(clientID); found != nil {
		return found[1]
	}
	return ""
}

// ShortName is how people know a client: by its instance if it has one. It keeps an identity, which a
// policy has checked, because any client can choose an ID that looks like an instance's.
func ShortName(clientID string) string {
	instance := InstanceIn(clientID)
	if instance == "" {
		return clientID
	}
	if identity, _, qualified := strings.Cut(clientID, "::"); qualified && identity != "" {
		return identity + "::" + instance
	}
	return instance
}

var generatedID = regexp.MustCompile(`^(?:.*::)?(?:mutex-keep-|once-)?(.+)-([0-9]+)-[A-Z2-7]{16}`)

// HostAndProcess reads a generated ClientID, and returns "" for any other. The host begins with the
// prefix that a program has given to NewClientID, because nothing separates the two.
func HostAndProcess(clientID string) (host, pid string) {
	found := generatedID.FindStringSubmatch(clientID)
	isCut := InstanceIn(clientID) != "" && len(clientID) == maxID
	if found == nil || isCut {
		return "", ""
	}
	return found[1], found[2]
}

var randomPart = regexp.MustCompile(`-[A-Z2-7]{16}[0-9]*`)

// ProcessOf is the same for the ClientIDs that Hold generates in one process.
func ProcessOf(clientID string) string { return randomPart.ReplaceAllString(clientID, "") }
