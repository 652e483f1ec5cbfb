// Package connect reaches a cluster as the flags of a command say, and explains why a call failed.
package connect
