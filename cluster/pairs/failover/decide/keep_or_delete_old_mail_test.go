package decide

import (
	"cmp"
	"errors"
	"math/rand/v2"
	"slices"
	"testing"
)

var (
	errLost       = errors.New("lost")
	errUnnoted    = errors.New("unnoted")
	errUnmapped   = errors.New("unmapped")
	errOtherOwner = errors.New("other owner")
	errRootless   = errors.New("rootless")
	errUnreadable = errors.New("unreadable")
	errIncomplete = errors.New("incomplete")
)

// play takes steps as a worker does: it learns each of a user's facts only from the step that finds it.
func play(t *testing.T, user UserFacts) (steps []Step, kept error) {
	t.Helper()
	f := UserFacts{Discard: user.Discard, Rejoin: user.Rejoin, HasMissing: user.HasMissing, AtSuccessor: user.AtSuccessor,
		Lost: user.Lost, Unnoted: user.Unnoted}
	for {
		step, kept := NextStep(f)
		switch step {
		case Stop:
			return steps, kept
		case MirrorUnchanged:
			f.Unchanged = user.Unchanged
		case LookUp:
			f.LostElsewhere = user.LostElsewhere
		case DropFormerName:
			f.Unmapped = user.Unmapped
		case ReadBoth:
			f.OldFolders, f.OtherOwner = user.OldFolders, user.OtherOwner
		case ReadOld:
			f.OldFolders = user.OldFolders
		case CopyMissing:
			f.Incomplete = user.Incomplete
		case CheckReplicated:
			f.Replicated = user.Replicated
		case CheckSuperseded:
			f.Superseded = user.Superseded
		case RescueRenamed:
			f.Rescued = user.Rescued
		case CompareRenamed:
			f.HasAllMail = user.HasAllMail
		}

		if !f.needs(step) || kept != nil {
			t.Fatalf("step %#x is repeated, or has the reason %v: %+v", step, kept, user)
		}
		f.Taken, steps = f.Taken|step, append(steps, step)
	}
}

func TestStepsOfAUser(t *testing.T) {
	then := func(steps []Step, more ...Step) []Step { return slices.Concat(steps, more) }
	var (
		lookedUp = []Step{RepairFiles, MirrorUnchanged, LookUp}
		read     = then(lookedUp, DropFormerName, FindHome, ReadBoth)
		rescued  = then(read, CopyMissing, CheckReplicated, Rescue)
		unmapped = then(lookedUp, DropFormerName, ReadOld)
		renamed  = then(unmapped, CheckSuperseded, RescueRenamed)
		reused   = then(read, RemoveRecords, RescueRenamed)

		whole      = OldFolders{HasFolders: true, HasRoot: true, Live: true}
		unreadable = OldFolders{HasFolders: true, HasRoot: true, Live: true, Unreadable: errUnreadable}
		rootless   = OldFolders{HasFolders: true, Live: true, Rootless: errRootless}
		deleted    = OldFolders{HasFolders: true, Rootless: errRootless}
	)

	for name, c := range map[string]struct {
		user UserFacts
		want []Step
		kept error
	}{
		"late mail":              {UserFacts{OldFolders: whole}, rescued, nil},
		"no late mail":           {UserFacts{OldFolders: whole, Replicated: true}, then(read, CopyMissing, CheckReplicated), nil},
		"discard":                {UserFacts{Discard: true, AtSuccessor: true, OldFolders: whole}, then(rescued, Discard), nil},
		"rejoin":                 {UserFacts{Rejoin: true, AtSuccessor: true, OldFolders: whole}, then(rescued, Mirror), nil},
		"rejoin of a moved user": {UserFacts{Rejoin: true, OldFolders: whole}, then(rescued, Discard), nil},
		"unchanged":              {UserFacts{Rejoin: true, Unchanged: true}, []Step{RepairFiles, MirrorUnchanged}, nil},
		"lost":                   {UserFacts{Discard: true, Lost: errLost, Unmapped: errUnmapped}, lookedUp, errLost},
		"lost inbox":             {UserFacts{Lost: errLost, HasMissing: true, LostElsewhere: true}, lookedUp, errLost},
		"lost and missing":       {UserFacts{Lost: errLost, HasMissing: true, OldFolders: whole}, then(read, CopyMissing), errLost},
		"no note":                {UserFacts{Discard: true, Unnoted: errUnnoted}, then(lookedUp, DropFormerName, FindHome), errUnnoted},
		"missing, no inbox":      {UserFacts{HasMissing: true, OldFolders: rootless}, read, errRootless},
		"only deleted folders":   {UserFacts{Discard: true, OldFolders: deleted}, then(rescued, Discard), nil},
		"unreadable":             {UserFacts{Discard: true, OldFolders: unreadable, Incomplete: errIncomplete}, rescued, errUnreadable},
		"on neither backend":     {UserFacts{Rejoin: true, AtSuccessor: true, OldFolders: whole, Incomplete: errIncomplete}, rescued, errIncomplete},

		"unmapped, no folders": {UserFacts{Discard: true, Unmapped: errUnmapped, Unnoted: errUnnoted}, unmapped, nil},
		"deleted, rejoin":      {UserFacts{Rejoin: true, Unmapped: errUnmapped, OldFolders: deleted}, unmapped, nil},
		"deleted, discard":     {UserFacts{Discard: true, Unmapped: errUnmapped, OldFolders: deleted}, then(unmapped, CheckSetAside, DeleteUnmapped), nil},
		"superseded":           {UserFacts{Unmapped: errUnmapped, OldFolders: whole, Superseded: true}, then(unmapped, CheckSuperseded), nil},
		"superseded, rejoin": {UserFacts{Rejoin: true, Unmapped: errUnmapped, OldFolders: whole, Superseded: true},
			then(unmapped, CheckSuperseded, AwaitSecondCopy, CheckSetAside, DeleteUnmapped), nil},
		"superseded, unreadable": {UserFacts{Discard: true, Unmapped: errUnmapped, OldFolders: unreadable, Superseded: true},
			then(unmapped, CheckSuperseded), errUnreadable},
		"renamed": {UserFacts{Unmapped: errUnmapped, OldFolders: whole, Rescued: true}, renamed, nil},
		"renamed, discard": {UserFacts{Discard: true, Unmapped: errUnmapped, OldFolders: whole, Rescued: true},
			then(renamed, AwaitSecondCopy, CheckSetAside, DeleteUnmapped), nil},
		"leftover of a move": {UserFacts{Discard: true, Unmapped: errUnmapped, OldFolders: whole, HasAllMail: true},
			then(renamed, CompareRenamed, CheckSetAside, DeleteUnmapped), nil},
		"deleted with late mail": {UserFacts{Discard: true, Unmapped: errUnmapped, OldFolders: whole}, then(renamed, CompareRenamed), errUnmapped},
		"unmapped, unreadable":   {UserFacts{Discard: true, Unmapped: errUnmapped, OldFolders: unreadable, HasAllMail: true}, renamed, errUnmapped},
		"unmapped, no inbox": {UserFacts{Discard: true, Unmapped: errUnmapped, OldFolders: rootless, Rescued: true},
			then(unmapped, CheckSuperseded), errUnmapped},

		"reused":             {UserFacts{OtherOwner: errOtherOwner, OldFolders: whole, HasAllMail: true}, reused, errOtherOwner},
		"reused and rescued": {UserFacts{OtherOwner: errOtherOwner, OldFolders: whole, Rescued: true}, reused, nil},
		"rescued in part":    {UserFacts{OtherOwner: errOtherOwner, OldFolders: unreadable, Rescued: true}, reused, errUnreadable},
		"reused and missing": {UserFacts{HasMissing: true, OtherOwner: errOtherOwner, OldFolders: whole, Rescued: true}, reused, errOtherOwner},
		"reused, unreadable": {UserFacts{Discard: true, OtherOwner: errOtherOwner, OldFolders: unreadable, HasAllMail: true}, reused, errOtherOwner},
		"reused, only copy": {UserFacts{Discard: true, OtherOwner: errOtherOwner, OldFolders: whole, Rescued: true},
			then(reused, CompareRenamed), errOtherOwner},
		"reused, rejoin": {UserFacts{Rejoin: true, OtherOwner: errOtherOwner, OldFolders: whole, HasAllMail: true},
			then(reused, CompareRenamed, CheckSetAside, DeleteEarlierOwner), nil},
	} {
		if got, kept := play(t, c.user); !slices.Equal(got, c.want) || !errors.Is(kept, c.kept) {
			t.Errorf("%s: got %#x, %v; want %#x, %v", name, got, kept, c.want, c.kept)
		}
	}
}

func TestOnlyRecoveredMailIsDeleted(t *testing.T) {
	r, deletions := rand.New(rand.NewPCG(1, 2)), 0
	for range 100000 {
		var u UserFacts
		for _, fact := range []*bool{&u.Discard, &u.Rejoin, &u.HasMissing, &u.AtSuccessor, &u.LostElsewhere, &u.HasFolders, &u.HasRoot, &u.Live,
			&u.Replicated, &u.Superseded, &u.Rescued, &u.HasAllMail} {
			*fact = r.IntN(2) == 0
		}
		for _, reason := range []*error{&u.Lost, &u.Unnoted, &u.Unmapped, &u.OtherOwner, &u.Rootless, &u.Unreadable, &u.Incomplete} {
			if r.IntN(3) == 0 {
				*reason = errLost
			}
		}

		steps, _ := play(t, u)
		var safe bool
		switch steps[len(steps)-1] {
		case Mirror, Discard:
			safe = cmp.Or(u.Lost, u.Unnoted, u.Unmapped, u.OtherOwner, u.Incomplete) == nil && (u.Replicated || slices.Contains(steps, Rescue))
		case DeleteUnmapped:
			safe = slices.Contains(steps, CheckSetAside) && (!u.Live || u.HasAllMail || (u.Superseded || u.Rescued) && slices.Contains(steps, AwaitSecondCopy))
		case DeleteEarlierOwner:
			safe = slices.Contains(steps, CheckSetAside) && u.HasAllMail && !u.HasMissing
		default:
			continue
		}
		deletions++
		if !safe || u.Unreadable != nil || !u.Discard && !u.Rejoin {
			t.Fatalf("%+v: %#x", u, steps)
		}
	}
	if deletions == 0 {
		t.Error("no case has led to a deletion")
	}
}
