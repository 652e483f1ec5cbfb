// Package statuspage serves the live page of a cluster, and the same data as JSON.
//
//	GET  ?search=report                 the page
//	GET  ?search=report&format=json     one overview.View
//	GET  ?search=report&format=events   views as server-sent events
//	POST lock, holder, token, reason    a forced release, if it is allowed
//
// The path does not matter, so a host can mount the handler anywhere. The page is
// one response. Its Content-Security-Policy forbids requests to other origins.
//
// The handler decides nothing about permissions. For each request, it asks for a
// client that acts for the caller, and does everything through that client.
package statuspage
