// Package commit brings each write into the log once, however often it is sent, puts many into one entry, and makes reads
// linearizable.
//
// It is handed functions for all that needs a network, and so can be tested without one.
package commit
