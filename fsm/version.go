package fsm

// Cluster versions, each with what it opened. A command's gate is commandInfo.since; the version that
// counts is the one in the machine at that log index, never the binary's.
//
//	1  everything of the first release
//	2  SetNodeAttribute; incarnations bounded for each node; Node.Index as a condition of RegisterNode;
//	   IfIndex as a condition of an ACTIVATE; refused claims bounded in the history; how a session ended
//	   (LoggedOut, RenameRefused); a refused RESERVE in the history, and no conflict about a known leftover;
//	   no mailbox for a unified server of what others have deleted
//	3  SettingMigration: whoever leads asks it who decides; a server that synchronises does not end its own moves
//	4  the tables whose snapshot sections follow sectionDepartures, and the commands that fill them;
//	   MarkMailbox and missing mailboxes; IfIndex as a condition of a DELETE
//	5  the rules and commands that name Version5 as their gate
//	6  those that name Version6
//	7  those that name Version7
//	8  those that name Version8
//
// A binary speaks the newest and those before it that are in use, so that one can be upgraded to the next while both run.
const MinVersion = 1

// VersionServing is the lowest cluster version at which a node serves clients and runs its features, so those need no gate
// for it or below. Until then a node only replays its log, elects a leader, registers, and accepts changes of membership.
const VersionServing = Version7

// Version5 is the gate of everything that release 0.4.0 added to the replicated state and its rules.
//
// It is released, so put nothing more behind it: a 0.4.0 node would apply the same log differently.
const Version5 = 5

// Version6 is the gate of what release 0.5.0 added. That includes a failover's journal on the backend: 0.4.0 would resume the job
// without it, and take unreplicated mail for replicated.
//
// It is released too.
const Version6 = 6

// Version7 is the gate of what release 0.6.0 added. It is released too.
const Version7 = 7

// Version8 is the gate of what release 0.7.0 adds.
const Version8 = 8

// What is no command of its own has its gate here.
const (
	versionNodeBound   = 2
	versionNodeIndex   = 2
	versionActivateIf  = 2
	versionFairHistory = 2
	versionSessionEnd  = 2
	versionRefusals    = 2
	versionOutdated    = 2
	versionLiveMove    = 3
	versionDeleteIf    = 4
)
