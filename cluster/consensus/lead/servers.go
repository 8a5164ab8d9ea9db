package lead

import "github.com/hashicorp/raft"

// Servers are the nodes that take part.
func Servers(r *raft.Raft) []raft.Server {
	f := r.GetConfiguration()
	if f.Error() != nil {
		return nil
	}
	return f.Configuration().Servers
}

// Voters are those of them that vote.
func Voters(r *raft.Raft) []raft.Server {
	var voters []raft.Server
	for _, s := range Servers(r) {
		if s.Suffrage == raft.Voter {
			voters = append(voters, s)
		}
	}
	return voters
}
