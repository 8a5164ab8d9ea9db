package backends

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"regexp"
	"strings"
	"time"

	"murder/cluster/admin"
	"murder/cluster/peer/outcome"
	"murder/fsm"
	"murder/internal/auth"
	"murder/internal/auth/pwhash"
	"murder/internal/mbox"
)

const (
	maxGrace = 30 * 24 * time.Hour
	// firstUseTimeout is how long a login waits until the use of its password is on record.
	firstUseTimeout = 2 * time.Second
)

var notInAuthname = regexp.MustCompile(`[^a-z0-9._-]`)

// newAuthname derives a MUPDATE identity from a servername.
func (r *Registry) newAuthname(v *fsm.View, name mbox.Server) string {
	base := notInAuthname.ReplaceAllString(strings.ToLower(string(name)), "-")
	for n, authname := 2, base; ; n++ {
		if _, taken := v.BackendByAuthname(authname); !taken && !r.inFile(authname) {
			return authname
		}
		authname = fmt.Sprint(base, "-", n)
	}
}

// newPassword generates a password and stores its verifier. The one that the backend uses stays valid; one that it has
// never used is replaced. The password has 130 random bits, so its verifier cannot be attacked by guessing.
func newPassword(l *fsm.BackendLogin, grace int64) (string, error) {
	password := rand.Text()
	return password, setPassword(l, password, grace)
}

func setPassword(l *fsm.BackendLogin, password string, grace int64) error {
	verifier, err := pwhash.NewVerifier(password, l.Verifier)
	if l.FirstUse != 0 || l.OldVerifier == "" {
		l.OldVerifier = l.Verifier
	}
	l.Verifier, l.FirstUse, l.Grace = verifier, 0, grace
	return err
}

func (r *Registry) rotatePassword(ctx context.Context, req admin.BackendRotation) (out admin.BackendCredentials, err error) {
	if req.GraceSeconds < 0 || req.GraceSeconds > int64(maxGrace.Seconds()) {
		return out, invalid("the grace period must be between 0 and %v", maxGrace)
	}
	if req.Revoke && req.GraceSeconds > 0 {
		return out, invalid("a revoked password has no grace period: give either --revoke or --grace")
	}
	b, err := r.update(ctx, req.Server, func(_ *fsm.View, b *fsm.Backend) (err error) {
		if req.Revoke && (b.Login.Authname == "" || r.inFile(b.Login.Authname)) {
			return outcome.Refuse("nothing was revoked, because the MUPDATE identity of %s is not in the registry: %s", b.Name, revokeInFile)
		}
		if b.Login.Authname == "" {
			return outcome.Refuse("%s has no MUPDATE identity in the registry: create one with murderctl backend add %[1]s, "+
				"or set second_password_file for its identity in the configuration files and reload", b.Name)
		}
		out.Password, err = newPassword(&b.Login, req.GraceSeconds)
		if req.Revoke {
			b.Login.OldVerifier = ""
		}
		return err
	})
	if err != nil {
		return admin.BackendCredentials{}, err
	}
	r.host.Log.Info("backend password rotated", "backend", string(b.Name), "by", req.By)
	out.Server, out.Authname, out.ImapdConf = string(b.Name), b.Login.Authname, "mupdate_password: "+out.Password+"\n"
	out.Notes = []string{"Replace this line in imapd.conf and restart Cyrus. The old password works until the first login with the new one."}
	if grace := time.Duration(req.GraceSeconds) * time.Second; grace > 0 {
		out.Notes = []string{fmt.Sprintf("Replace this line in imapd.conf and reload Cyrus. The old password works until %v after the first login with the new one.", grace)}
	}
	if req.Revoke {
		out.Notes = r.revocationNotes(b)
	}
	out.Notes = append(out.Notes, "If the server replicates through the coordinators, change sync_password too.")
	out.Missing = r.awaitNodes(ctx, b.Name)
	return out, nil
}

const revokeInFile = "replace its password_file on every node that has it, including agents, and restart those nodes one at a time"

// revocationNotes says what a leaked password can still do. The backend may also have identities in the configuration.
func (r *Registry) revocationNotes(b fsm.Backend) (notes []string) {
	for _, login := range r.describeLogins(r.host.State(), b.Name) {
		if login.Source == fromFile {
			notes = append(notes, fmt.Sprintf("NOT REVOKED: the identity %s in the configuration can still write for %s. If its password has leaked, %s.",
				login.Value, b.Name, revokeInFile))
		}
	}
	return append(notes,
		fmt.Sprintf("The old password of %s is refused from now on. Replace this line in imapd.conf and restart Cyrus.", b.Login.Authname),
		"Connections that have logged in with it keep working until you restart the nodes, one at a time.")
}

// label identifies a verifier without revealing it.
func label(verifier string) string { return fmt.Sprintf("%.8x", sha256.Sum256([]byte(verifier))) }

// Passwords returns the passwords that are valid now for an identity of the registry.
func (r *Registry) Passwords(l fsm.BackendLogin) (list []auth.Password) {
	verifiers := []string{l.Verifier}
	if l.OldValid(r.host.Now().Unix()) {
		verifiers = append(verifiers, l.OldVerifier)
	}
	for _, verifier := range verifiers {
		if hash, err := pwhash.ParseVerifier(verifier); err == nil {
			list = append(list, auth.Password{Hash: hash, Label: label(verifier)})
		}
	}
	return list
}

// RecordPassword notes a login with one of Passwords, and retires the old password once the new one is in use. It writes
// only the first time. If that fails, the next login tries again.
func (r *Registry) RecordPassword(ctx context.Context, authname, passwordLabel string) {
	b, _ := r.host.State().BackendByAuthname(authname)
	use := fsm.UseBackendPassword{Name: b.Name, At: r.host.Now().Unix()}
	switch l := b.Login; {
	case l.FirstUse == 0 && passwordLabel == label(l.Verifier):
		use.Verifier = l.Verifier
	case !l.Used && passwordLabel == label(l.OldVerifier):
		use.Verifier = l.OldVerifier
	default:
		return
	}
	ctx, cancel := context.WithTimeout(ctx, firstUseTimeout)
	defer cancel()
	if err := r.host.Propose(ctx, use); err != nil {
		r.host.Log.Info("the first use of a backend's password was not recorded", "backend", string(b.Name), "err", err)
	}
}
