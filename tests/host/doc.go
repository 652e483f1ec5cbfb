// Package host tests what importing raftlock does to a program: what is registered globally,
// and which other libraries still link. docs/reference/linking.md has the results.
package host
