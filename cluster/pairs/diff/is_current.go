package diff

// Test reports whether the replica's copy is current. earlier is the previous reading, or the same as now if there is none.
type Test func(now, earlier Copies) bool

// HasMail is the Test for acknowledging a message. The replica has the mailbox, with every UID that it had. A mailbox without
// mail passes, and so does one that has been replaced since.
func HasMail(now, earlier Copies) bool {
	want := earlier.Want
	if want.LastUID == 0 || now.Backend.UniqueID != want.UniqueID {
		return true
	}
	return now.Replica.UniqueID == want.UniqueID && now.Replica.LastUID >= want.LastUID && !forked(now, earlier)
}

// HasChanges is the Test for protecting a pair. The replica has the mailbox, with its messages and all else that raises its
// modseq, such as flags and expunges. One with later UIDs passes too, unless it has forked.
//
// It does not show that a mailbox's deletion has arrived, nor what is stored outside mailboxes: subscriptions, quotas, and the
// seen state of other users than the owner. Scopes lists those.
func HasChanges(now, earlier Copies) bool {
	if now.Backend.Identity != earlier.Want.Identity { // the name has a new mailbox, of which the earlier reading says nothing
		earlier = now
	}

	ahead := now.Replica.Identity == now.Want.Identity && now.Replica.HasMailBeyond(now.Want)
	return (ahead || now.Replica.Reached(now.Want)) && !forked(now, earlier)
}

// Equal is the rule for a switchover: the same messages, flags and ACL. Quota roots are replicated separately. It is no Test,
// because it says nothing about a mailbox that is changing.
func Equal(a, b Position) bool {
	return a.Identity == b.Identity && a.acl == b.acl && a.messages().SameMessages(b.messages())
}

// forked reports whether the replica has a state that the backend never had, so that its UIDs prove nothing: a restored backend
// uses them again. Replication has had time to end any other difference since the earlier reading.
func forked(now, earlier Copies) bool {
	backend, replica := now.Backend.messages(), now.Replica.messages()
	if !replica.RecordsDiffer(backend) || !replica.SameMessages(earlier.Replica.messages()) {
		return false
	}
	return replica.LastUID > backend.LastUID || backend.SameMessages(earlier.Backend.messages())
}
