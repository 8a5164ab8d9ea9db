// Package compare finds out whose copy of the mailbox map is right when two differ: a majority of the voters says it.
package compare
