package house

import (
	"os"
	"testing"
)

// Released programs, alert rules and example files cite these pages, and keep doing so until a site replaces them.
func TestReleasedLinksResolve(t *testing.T) {
	for _, ref := range []string{
		"docs/admin-api.md",
		"docs/alerts.md",
		"docs/backends.md",
		"docs/certificates.md#expiry-warnings",
		"docs/certificates.md#rotate-the-clusters-keys",
		"docs/config.md",
		"docs/containers.md",
		"docs/exit-codes.md",
		"docs/imap-verbs.md",
		"docs/install.md",
		"docs/ldap.md",
		"docs/metrics.md",
		"docs/migration.md#5-frontends",
		"docs/migration.md#failures",
		"docs/moving.md#old-files",
		"docs/moving.md#if-a-move-fails",
		"docs/moving.md#set-up-a-replica",
		"docs/moving.md#fail-over",
		"docs/moving.md#when-the-server-is-back",
		"docs/operations.md#monitoring",
		"docs/operations.md#missing-mailboxes",
		"docs/reconciliation.md#missing-mailboxes",
		"docs/reconciliation.md#if-a-copy-is-kept",
		"docs/recovery.md#backups",
		"docs/recovery.md#a-disk-is-full",
		"docs/recovery.md#duplicate-unique-ids",
		"docs/replicas.md#set-up-a-replica",
		"docs/replicas.md#direct-replication",
		"docs/replicas.md#fail-over",
		"docs/replicas.md#when-the-server-is-back",
		"docs/troubleshooting.md#mail-is-deferred-or-bounces",
	} {
		if !resolves(os.DirFS("../.."), ref) {
			t.Errorf("%s: no such file or heading", ref)
		}
	}
}
