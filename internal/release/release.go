// Package release has the version of this source tree. The Makefile reads it from here too.
package release

// Version is the number of the release that this tree is, or will become.
const Version = "0.7.0"
