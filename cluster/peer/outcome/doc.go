// Package outcome says what is known about a request that got no answer: that nothing happened, that it may have happened,
// or that trying again is no use. It also holds the exit codes of a process that must not go on.
package outcome
