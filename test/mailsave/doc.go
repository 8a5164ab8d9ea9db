// Package mailsave tests the runs of mail backups against one real Cyrus server, with a map and a clock that the tests control.
// test/backups has the tests of the commands.
package mailsave
