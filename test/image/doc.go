// Package image runs the container image as docs/guides/containers.md says, and sends mail through it.
package image
