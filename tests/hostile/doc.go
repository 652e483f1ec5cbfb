// Package hostile has only tests. They speak HTTP/2 by hand to a member, and measure how
// much memory that takes. They look at the heap of the whole process, so they have their own.
package hostile
