// Package backups tests backups, restores, exports and erasure of mail on real Cyrus. Its tests have the build tag cyrus.
package backups
