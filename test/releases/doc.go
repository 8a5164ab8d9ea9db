// Package releases tests the manual's procedure for upgrading Cyrus, from each release to each later one. Its file tests.txt
// lists the tests of other suites that run on every release.
package releases
