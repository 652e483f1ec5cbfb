// Package httpserver serves a member's status page, metrics and health check. It bounds the
// time and the memory that a client can take.
package httpserver
