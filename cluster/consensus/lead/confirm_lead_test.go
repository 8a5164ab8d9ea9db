package lead

import (
	"context"
	"testing"

	"github.com/hashicorp/raft"

	"murder/cluster/peer/transport"
)

// Who still reads when the term has ended starts no connection: the node may have stopped to wait for such work.
func TestNothingAskedAfterTheTerm(t *testing.T) {
	t.Parallel()
	work, end := context.WithCancel(t.Context())
	end()
	l := &Term{Host: Host{Links: transport.NewLinkSet(nil, transport.Self{}), Spawn: func(func()) { t.Error("work was begun") }}, work: work}
	answers := make(chan bool, 1)
	l.ask(t.Context(), raft.Server{ID: "c2"}, func(yes bool) { answers <- yes })
	if len(answers) != 1 || <-answers {
		t.Error("the question was not answered with no")
	}
}
