// Package lead does the work of a leader for one term: it lets the time of reservations pass, states checkpoints for all
// copies to compare, and knows how far behind every node is.
package lead
