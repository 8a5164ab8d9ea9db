package oidc

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/go-jose/go-jose/v4"

	"murder/internal/auth"
)

const (
	// fetchEvery is the least time between two fetches, as anybody can make up tokens with new key ids.
	fetchEvery = 10 * time.Second
	// keysFor is how long keys are used without a fetch. Issuers withdraw keys (OpenID Connect Core section 10.1.1),
	// in an emergency without notice.
	keysFor = 15 * time.Minute
	// keysInOutage is how long they are used while every fetch fails.
	keysInOutage = 24 * time.Hour
)

// keys are an issuer's public keys.
type keys struct {
	mu      sync.Mutex
	set     jose.JSONWebKeySet
	fetched time.Time     // when the request for set began
	expired time.Time     // keys fetched before this are stale, whatever their age
	tried   time.Time     // when the last request began
	pending chan struct{} // closed when the response is there
	err     error         // of the last request

	withdrawn map[string]bool // ids that the last fetch removed
}

// expire makes the keys stale, and allows a fetch at once.
func (k *keys) expire() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.expired, k.tried, k.err = time.Now(), time.Time{}, nil
}

// usable reports whether any key can still be used without a fetch.
func (k *keys) usable() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return len(k.set.Keys) > 0 && time.Since(k.fetched) <= keysInOutage
}

// get returns the keys with an id, all if it is "". It fetches them first, once for all who wait, if there is no such
// key, if they are stale, or if the caller suspects that they are.
func (k *keys) get(ctx context.Context, w *web, id string, suspect bool) ([]jose.JSONWebKey, error) {
	arrived := time.Now()
	for {
		found, wait, err := k.look(w, id, suspect, arrived)
		if wait == nil {
			return found, err
		}
		select {
		case <-wait:
		case <-ctx.Done():
			return nil, fmt.Errorf("%w: %w", auth.ErrUnavailable, ctx.Err())
		}
	}
}

// look returns the result of get, or a fetch to wait for.
func (k *keys) look(w *web, id string, suspect bool, arrived time.Time) (found []jose.JSONWebKey, wait <-chan struct{}, err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	age := time.Since(k.fetched)
	if found = k.set.Keys; age > keysInOutage {
		found = nil
	} else if id != "" {
		found = k.set.Key(id)
	}
	if len(found) > 0 && !suspect && age < keysFor && !k.fetched.Before(k.expired) {
		return found, nil, nil
	}
	asked := !k.tried.Before(arrived)
	if k.pending == nil && !asked && time.Since(k.tried) >= fetchEvery {
		k.tried, k.pending = time.Now(), make(chan struct{})
		go k.fetch(w, k.tried)
	}
	switch {
	case len(found) > 0 && (k.pending == nil || k.err != nil): // in an outage, logins do not wait for each retry
		return found, nil, nil
	case k.pending != nil:
		return nil, k.pending, nil
	case k.err != nil:
		return nil, nil, fmt.Errorf("%w: key %q is not known yet: %w", auth.ErrUnavailable, id, k.err)
	case asked || k.withdrawn[id]:
		return nil, nil, refuse("the issuer has no key %q", id)
	}
	return nil, nil, fmt.Errorf("%w: key %q is not known yet, and the keys were fetched less than %v ago", auth.ErrUnavailable, id, fetchEvery)
}

func (k *keys) fetch(w *web, began time.Time) {
	set, err := fetchKeys(w)
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.err = err; err == nil {
		k.withdrawn = map[string]bool{}
		for _, old := range k.set.Keys {
			k.withdrawn[old.KeyID] = len(set.Key(old.KeyID)) == 0
		}
		k.set, k.fetched = set, began
		w.cfg.Logger.Info("loaded an issuer's keys", "source", w.cfg.Name, "keys", len(set.Keys))
	} else {
		w.rediscover()
		w.cfg.Logger.Warn("fetching the keys of an issuer failed", "source", w.cfg.Name, "err", err)
	}
	close(k.pending)
	k.pending = nil
}

// fetchKeys returns the issuer's signing keys. It skips those that it cannot read (RFC 7517 section 5), at which
// go-jose would give up the whole set.
func fetchKeys(w *web) (set jose.JSONWebKeySet, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), webTimeout)
	defer cancel()
	var raw struct {
		Keys []json.RawMessage `json:"keys"`
	}
	status, err := w.get(ctx, func(ctx context.Context, url string) (*http.Request, error) {
		return http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	}, &raw)
	switch {
	case err != nil:
		return set, err
	case status != http.StatusOK:
		return set, fmt.Errorf("%s returned status %d for its keys", w.cfg.Issuer, status)
	case raw.Keys == nil:
		return set, errors.New("the response is not a key set: check url")
	}
	for _, text := range raw.Keys {
		var key jose.JSONWebKey
		if key.UnmarshalJSON(text) == nil && key.IsPublic() && key.Use != "enc" {
			set.Keys = append(set.Keys, key)
		}
	}
	return set, nil
}
