// Package demo runs a cluster of three members in this process, and shows what it promises.
package demo
