package parse

import (
	"errors"
	"fmt"
	"net"
	"regexp"
	"strings"
	"unicode"
)

var (
	separator  = regexp.MustCompile(`[,\n]|"\s*"`)
	equalsSign = regexp.MustCompile(`\s*=\s*`)
)

// List splits a list of addresses, or of name=address, at commas and line ends. It drops empty
// entries, and the spaces and quotes around each entry: Docker's --env-file keeps quotes.
func List(text string) (entries []string) {
	for _, entry := range separator.Split(equalsSign.ReplaceAllString(text, "="), -1) {
		if entry = strings.TrimFunc(entry, isPadding); entry != "" {
			entries = append(entries, entry)
		}
	}
	return entries
}

func isPadding(r rune) bool { return unicode.IsSpace(r) || strings.ContainsRune("\"'\uFEFF", r) }

// Address splits host:port. The port may be a service's name. The host is not looked up.
// An error is the rest of a sentence that begins with the address.
func Address(text string) (host string, port int, err error) {
	host, service, err := net.SplitHostPort(text)
	if service = strings.TrimSpace(service); err != nil || service == "" {
		return "", 0, errors.New("is not host:port, like 10.0.0.1:7101 or [::1]:7101")
	}
	if port, err = net.LookupPort("tcp", service); err != nil {
		return "", 0, fmt.Errorf("has the port %q, which is not a number up to 65535", service)
	}
	return host, port, nil
}

// IsLoopback reports whether a host is the loopback interface. No name is looked up.
func IsLoopback(host string) bool {
	name := strings.ToLower(host) // strings.EqualFold would take "ſ" for "s"
	return name == "localhost" || net.ParseIP(host).IsLoopback()
}
