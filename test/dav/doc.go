// Package dav tests CalDAV, CardDAV and JMAP through the frontend, with two real Cyrus backends and real clients.
// The tests need the build tag cyrus.
package dav
