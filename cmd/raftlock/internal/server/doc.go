// Package server runs the member of raftlock serve, with its TLS files, policy and HTTP ports.
package server
