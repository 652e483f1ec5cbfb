// Package http has clients of the HTTP API for Python, Node.js and curl. docs/guides/http.md explains them.
package http
