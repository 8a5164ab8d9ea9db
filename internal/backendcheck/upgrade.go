package backendcheck

import (
	"context"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"

	"murder/internal/backend"
	"murder/internal/tlsconf"
)

// Upgrade tests whether a service's certificate relies on what only earlier releases accepted: a CA without
// the name, or other trust in addition to a registered certificate. That is a Problem, and the detail has the fix. It
// sends no password. word is the backend's name, quoted for a shell.
func (t Target) Upgrade(ctx context.Context, svc backend.Service, word string) Result {
	if t.Settings.TLS == backend.NoTLS || !t.Settings.Verifies() {
		return result("tls", OK, "its certificate is not verified")
	}
	chain, err := t.Settings.Presented(ctx, t.Server, svc)
	if err != nil {
		return result("tls", Skipped, "its certificate was not checked: %s", backend.Cause(err))
	}
	return t.judgeUpgrade(chain, word)
}

func (t Target) judgeUpgrade(chain []*x509.Certificate, word string) Result {
	set, leaf := t.Settings, chain[0]
	_, err := set.VerifyChain(t.Server, chain)
	nameIsNew := func(err error) bool {
		return set.Verify != backend.VerifyName && errors.As(err, new(x509.HostnameError))
	}

	fallback := set
	fallback.Trusted = nil
	_, fallbackErr := fallback.VerifyChain(t.Server, chain)
	hadFallback := len(set.Trusted) > 0 && fallback.Verifies()
	issued := slices.Contains(set.Trusted, string(leaf.Raw)) && leaf.Issuer.String() != leaf.Subject.String()
	fallbackWorked := hadFallback && (fallbackErr == nil || nameIsNew(fallbackErr))

	switch {
	case err == nil && issued && fallbackWorked:
		r := withLines(Notice, "would be refused after its next renewal: "+
			"only its registered certificate is accepted, not a renewed one.\n")
		if fallbackErr != nil {
			r.Detail += "  To trust its CA: " + t.nameFix(leaf) + "\n"
		}
		r.Detail += "  If it is renewed automatically, and all frontends and coordinators trust its CA, " +
			"run on a coordinator:\n    " + t.distrustCommand(word)
		return r
	case err == nil:
		return result("tls", OK, "its certificate is accepted")
	case nameIsNew(err):
		return withLines(Problem, "would be refused: a CA counts only with the backend's name: %q.\n  To fix it: %s",
			err, t.nameFix(leaf))
	case fallbackWorked:
		return withLines(Problem, "would be refused: its certificate is not a registered one.\n"+
			"  To fix it: only if the file on the backend has this fingerprint, run on a coordinator:\n"+
			"    murderctl backend set %s --fetch-certificate --fingerprint %X\n"+
			"  If IMAP uses another file, give --certificate FILE instead of fetching. Then repeat this check.",
			word, sha256.Sum256(leaf.Raw))
	}
	return result("tls", Notice, "its certificate is refused, also by earlier releases: %q; run murderctl backend check %s",
		err, word)
}

// withLines is a result that keeps its line breaks. Whatever comes from the backend must be quoted.
func withLines(status Status, format string, args ...any) Result {
	return Result{Check: "tls", Status: status, Detail: fmt.Sprintf(format, args...)}
}

func (t Target) distrustCommand(word string) string {
	command := "murderctl backend set " + word
	for _, der := range t.Settings.Trusted {
		command += fmt.Sprintf(" --distrust %.8X", sha256.Sum256([]byte(der)))
	}
	return command
}

// nameFix returns the lines that accept a certificate for another name. Earlier releases understand them too.
func (t Target) nameFix(leaf *x509.Certificate) string {
	const add = "set this in murderd.toml on every frontend and coordinator (add the heading only if it is missing):\n    "
	if len(leaf.DNSNames) == 0 {
		return fmt.Sprintf("only if this is the backend's key, %s%s\n    verify = \"pin\"\n    pins = [%q]",
			add, t.table(), tlsconf.Pin(leaf))
	}
	name := strings.Replace(leaf.DNSNames[0], "*", "backend", 1) // any label matches a wildcard
	return fmt.Sprintf("only if this name is yours, %s%s\n    tls_name = %q", add, t.table(), name)
}
