package operations

import (
	"slices"
	"strconv"
)

// generateForSimulation returns a script with faults that take a real site too long to search. It runs there too.
func generateForSimulation(from uint64) script {
	g := draw(from, from%5 != 0)
	if from%2 == 0 {
		g = drawChain(from)
	}
	for _, option := range unmodelledOptions {
		delete(g.config, option)
	}

	drawn := g.steps
	g.steps = nil
	if g.chance(20) {
		g.useSharedMailbox(drawn)
	}

	overflowAt := -1
	if g.chance(fullHistories) {
		overflowAt = g.IntN(len(drawn))
	}
	for i, st := range drawn {
		if i == overflowAt {
			g.add("fill-history")
		}
		switch {
		case st[0] == "cut" && g.chance(50):
			st[0] = g.pick([]string{"drop-from", "drop-to"})
		case st[0] == "restore-disk" && g.chance(30):
			st[0] = "restore-at-once"
		case slices.Contains(jobVerbs, st[0]) && g.chance(30):
			g.config["log"] = "debug"
			g.add("crash-at", strconv.Itoa(1+g.IntN(maxJobSteps)))
		}
		g.add(st...)
		g.maybe(3, "pause")
	}
	return g.script
}

// drawChain returns a few short incidents that all concern one user. Most faults need two that follow each other closely,
// which draw yields only once in hundreds of seeds.
func drawChain(from uint64) *generator {
	g := newGenerator(from)
	g.focus, g.brief = g.pick(userNames[:3]), true

	for range 3 {
		switch server, n := g.home[g.focus], g.IntN(100); {
		case g.replica[server] != "" && g.config.is("replication", "direct") && g.chance(35):
			g.releaseReplica(server)
		case n < 20 && g.replica[server] != "":
			g.changeReplica(server)
		case n < 45:
			g.outage(server)
		case n < 70:
			g.restore(server)
		default:
			g.move()
		}

		if g.chance(40) { // a server that starts pushes whatever it has kept
			server := g.pick(g.servers)
			g.add("kill", server)
			g.add("boot", server)
		}
	}
	return g
}

// releaseReplica has the operator use a former replica too soon, while its backend still has a sync log for it.
func (g *generator) releaseReplica(server string) {
	g.maybe(70, "stop-replication", server)
	g.add("replica-release", server)
	g.add("move", g.focus, g.replica[server])
	g.add("pause")
	g.add("advice")
	g.add("pause")
	g.change()
	g.add("start-replication", server)
	g.add("end-replication", server)
	delete(g.replica, server)
}

// useSharedMailbox gives bob's part in some steps to a shared mailbox, which starts as he does.
func (g *generator) useSharedMailbox(steps []step) {
	g.add("create-user", sharedRoot, "be1")
	g.add("deliver", sharedRoot)
	for _, folder := range append([]string{sharedFolder}, ownFolders...) {
		g.add("append", sharedRoot, folder)
	}
	g.add("grant", sharedRoot, firstReader(sharedRoot))

	for _, st := range steps {
		if len(st) > 1 && st[1] == "bob" && !slices.Contains(userOnlyVerbs, st[0]) {
			st[1] = sharedRoot
		}
	}
}

// fullHistories is the percentage of scripts that overflow the history, which costs as much as several other scripts.
const fullHistories = 3

// maxJobSteps is how many steps the longest job, a move, commits.
const maxJobSteps = 8
