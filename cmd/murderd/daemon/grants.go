package daemon

import (
	"context"
	"errors"
	"slices"

	"murder/cluster/backends/grants"
	"murder/fsm"
	"murder/internal/auth"
	"murder/internal/auth/pwhash"
	"murder/internal/config"
	"murder/internal/mbox"
	"murder/mupdate"
)

// agentDirectory sends an agent's writes through its grants.
type agentDirectory struct {
	mupdate.Directory
	grants *grants.Service
}

func (a agentDirectory) Write(ctx context.Context, writes []mbox.Write) ([]mbox.Verdict, error) {
	return a.grants.Write(ctx, writes)
}

func (d *daemon) mupdateDirectory() mupdate.Directory {
	if d.isAgent() {
		return agentDirectory{d.node, &d.identities.grants}
	}
	return d.node
}

// writesFor returns the servers whose records an identity can change.
func writesFor(id mupdate.Identity) []mbox.Server {
	switch {
	case id.Role == mupdate.Reader:
		return nil
	case id.Role == mupdate.Admin, len(id.Servers) == 0, id.Takeover, id.Permissive:
		return []mbox.Server{fsm.AllBackends}
	}
	return id.Servers
}

// configuredBackends returns the servers for which an agent's own file lets Cyrus write.
func configuredBackends(cfg *config.Config) (list []mbox.Server) {
	if cfg.Node.Role != config.Agent {
		return nil
	}
	if cfg.TLS.ClientCAFile != "" { // a certificate can name any identity, and leaves no secret to show
		return []mbox.Server{fsm.AllBackends}
	}

	for _, id := range cfg.MUPDATE.Identities {
		list = append(list, writesFor(identityRights(id))...)
	}
	return list
}

// claimBackends hands a login at an agent to its grants.
func (ids *identities) claimBackends(ctx context.Context, name string, secret auth.Secret) {
	// Each node salts the passwords in its file differently, so the leader could not verify a SCRAM key.
	if account, inFile := ids.file.Load().accounts[name]; inFile && secret.Password == "" {
		secret.Password, _ = pwhash.ClearText(account.Passwords[0].Hash)
	}
	if id, ok := ids.Identity(name); ok {
		ids.grants.LoggedIn(ctx, name, secret, writesFor(id))
	}
}

// verifyClaim implements grants.Verifier.
func (ids *identities) verifyClaim(ctx context.Context, name string, secret auth.Secret) ([]mbox.Server, error) {
	if ids.file.Load() == nil {
		return nil, errors.New("this node is still starting")
	}

	account, _ := ids.Service(name)
	id, known := ids.Identity(name)
	// A rule may bind a shared identity by the client's address, which a claim does not have.
	binds := func(rule mupdate.PeerRule) bool { return len(rule.Servers) > 0 }
	byAddress := len(id.Servers) == 0 && slices.ContainsFunc(ids.PeerRules(), binds)
	if !known || byAddress || !account.Accepts(ctx, secret) {
		return nil, nil
	}
	return writesFor(id), nil
}
