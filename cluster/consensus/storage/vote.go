package storage

import "github.com/hashicorp/raft"

// Keys of hashicorp/raft's stable store (raft.go).
const (
	keyVoteTerm      = "LastVoteTerm"
	keyVoteCandidate = "LastVoteCand"
)

// voteStore writes the two halves of a vote in a safe order. Raft's persistVote writes the term and then the candidate
// (hashicorp/raft issue 661). After a crash in between, the previous candidate would appear to hold the vote of the new term,
// and be granted it without a comparison of logs. In the opposite order a crash leaves a wrong candidate for an earlier term,
// in which the node no longer votes.
//
// Only raft's main loop writes votes.
type voteStore struct {
	raft.StableStore
	term uint64 // of the vote that is being written
}

func (s *voteStore) SetUint64(key []byte, value uint64) error {
	if string(key) == keyVoteTerm {
		s.term = value
		return nil
	}
	return s.StableStore.SetUint64(key, value)
}

func (s *voteStore) Set(key, value []byte) error {
	if err := s.StableStore.Set(key, value); err != nil || string(key) != keyVoteCandidate {
		return err
	}
	return s.StableStore.SetUint64([]byte(keyVoteTerm), s.term)
}
