package auth

import (
	"context"
	"errors"
)

// Accounts returns every account that a name has or leads to, with its rights. Unlike a login, it asks all sources and includes
// inactive accounts. The first is the name itself, with the rights that the configuration and the groups file give it.
func (m *Mechanisms) Accounts(ctx context.Context, user string, c Conn) (accounts []Account, err error) {
	sources, ok := m.cfg.Source.(chain)
	if !ok {
		sources = chain{{Source: m.cfg.Source}}
	}

	err = m.ask(ctx, user, func(ctx context.Context, name string) error {
		accounts = []Account{m.flagged(Account{Name: name})}
		for _, source := range sources {
			directory, ok := source.Source.(AccountSource)
			if !ok || source.Apps {
				continue
			}

			a, err := directory.Lookup(ctx, name, c)
			if errors.Is(err, ErrUnknownUser) {
				continue
			}
			if err != nil {
				return err
			}
			a.Name = m.counted(a.Name)
			accounts = append(accounts, m.flagged(a))
		}
		return nil
	})
	return accounts, err
}
