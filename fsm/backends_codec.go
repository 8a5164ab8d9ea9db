package fsm

import "murder/internal/mbox"

// A Backend comes last in its commands, so that fields can be added at its end.

func appendBackend(dst []byte, b Backend) []byte {
	dst = appendList(appendString(dst, b.Name), b.FormerNames)
	dst = appendUints(appendString(dst, b.Host), b.Ports.IMAP, b.Ports.LMTP, b.Ports.POP3, b.Ports.Sieve, b.Ports.NNTP, b.Ports.HTTP)
	dst = appendList(appendString(dst, b.TLS), b.Certificates)
	dst = appendBool(appendBool(appendUints(dst, b.Weight), b.Drain), b.Pending)
	l := b.Login
	for _, s := range [...]string{l.Authname, l.Order, l.Verifier, l.OldVerifier} {
		dst = appendString(dst, s)
	}
	dst = appendBool(appendInt(appendInt(dst, l.Grace), l.FirstUse), l.Used)
	dst = appendString(appendUint(dst, b.Index), b.ReplicaOf)
	dst = appendString(appendInt(append(dst, byte(b.Fence)), b.FencedAt), b.Successor)
	switch {
	case b.Policy != PairPolicy{}:
		return appendBool(appendBool(appendString(appendString(dst, b.Zone), b.Sync), b.Policy.SyncChosen), b.Policy.DefaultFailover)
	case b.Sync != SyncOff:
		return appendString(appendString(dst, b.Zone), b.Sync)
	case b.Zone != "":
		return appendString(dst, b.Zone)
	}
	return dst // the row keeps the digest that it has in earlier releases
}

func readBackend(r *reader) Backend {
	b := Backend{Name: mbox.Server(r.string()), FormerNames: readList[mbox.Server](r),
		Host: r.string(), Ports: BackendPorts{r.uint32(), r.uint32(), r.uint32(), r.uint32(), r.uint32(), r.uint32()},
		TLS: r.string(), Certificates: readList[string](r), Weight: r.uint32(), Drain: r.bool(), Pending: r.bool(),
		Login: BackendLogin{Authname: r.string(), Order: r.string(), Verifier: r.string(), OldVerifier: r.string(),
			Grace: r.int(), FirstUse: r.int(), Used: r.bool()},
		Index: r.uint(), ReplicaOf: mbox.Server(r.string()), Fence: Fence(r.byte()), FencedAt: r.int(), Successor: mbox.Server(r.string())}
	if len(r.b) > 0 {
		b.Zone = r.string()
	}
	if len(r.b) > 0 {
		b.Sync = SyncMode(r.string())
	}
	if len(r.b) > 0 {
		b.Policy = PairPolicy{r.bool(), r.bool()}
	}
	return b
}

func appendList[S ~string](dst []byte, list []S) []byte {
	dst = appendUint(dst, uint64(len(list)))
	for _, s := range list {
		dst = appendString(dst, s)
	}
	return dst
}

func readList[S ~string](r *reader) (list []S) {
	for n := r.count(); n > 0 && !r.failed; n-- {
		list = append(list, S(r.string()))
	}
	return list
}
