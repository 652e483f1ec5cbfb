// Package http has clients of the HTTP API for Python, Node.js and curl. [docs/guides/http.md] explains them.
//
// [docs/guides/http.md]: https://github.com/raftlock/raftlock/blob/main/docs/guides/http.md
package http
