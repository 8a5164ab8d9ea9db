package decide

import "cmp"

// Step is one part of a user's return. Each is taken at most once, and one that fails ends that user's return.
type Step uint32

// Stop ends a user's return.
const Stop Step = 0

// The other steps, with the UserFacts that they find.
const (
	RepairFiles     Step = 1 << iota // restore the files that the successor has lost in a power cut
	MirrorUnchanged                  // finish the rejoin of a user who has not changed: Unchanged
	LookUp                           // read the user's record: LostElsewhere
	DropFormerName                   // remove the records of a user who was renamed or deleted: Unmapped
	FindHome                         // find the backend that has the user now
	ReadBoth                         // read the folders on the old backend and at home: OldFolders, OtherOwner
	CopyMissing                      // copy the mailboxes that the replica lacked: Incomplete, Unreadable
	CheckReplicated                  // compare the folders with what the replica had: Replicated
	Rescue                           // append the late mail at home

	ReadOld         // read the folders on the old backend only: OldFolders
	CheckSuperseded // compare them with what the replica had under any name: Superseded
	RemoveRecords   // remove an earlier owner's records, which block those names for the present one
	RescueRenamed   // append the late mail under the user's present name: Rescued
	CompareRenamed  // look for each message under that name: HasAllMail
	AwaitSecondCopy // wait until the user's new replica has the folders too
	CheckSetAside   // refuse folders that an earlier failover has set aside, and that may be the only copy

	Mirror             // overwrite the old backend's copy with the successor's state
	Discard            // delete the old backend's copy of a user who is in use
	DeleteUnmapped     // delete that of a name that the map lacks
	DeleteEarlierOwner // delete that of a name that has another owner now
)

// UserFacts is what a return knows so far about a user or shared mailbox. Each error is a reason to keep the old backend's copy.
type UserFacts struct {
	Taken Step // the set of steps so far

	Discard, Rejoin bool  // the return's flags
	HasMissing      bool  // the map still has some of the user's mailboxes on the old backend
	AtSuccessor     bool  // home is the server that has replaced the old backend
	Lost            error // another backend has lost a mailbox that the old one has
	Unnoted         error // it is not known what the replica had, so a rescue would bring back deleted mail

	Unchanged     bool
	LostElsewhere bool // the inbox is missing on another backend
	Unmapped      error
	OtherOwner    error // the inbox at home is not the old backend's
	OldFolders
	Incomplete error // some mailboxes are on neither backend
	Replicated bool

	Superseded bool // the successor has had all that mail
	Rescued    bool // the user was renamed, and has the late mail now
	HasAllMail bool
}

// OldFolders describes the folders of a user that the old backend can open.
type OldFolders struct {
	HasFolders, HasRoot bool
	Live                bool  // some are not in the deleted hierarchy
	Rootless            error // the user has folders there, but no inbox that opens
	Unreadable          error // some folder's mail cannot be compared
}

func (f UserFacts) needs(step Step) bool { return f.Taken&step == 0 }

// NextStep decides whether a user's mail on the old backend is rescued, mirrored, kept or deleted. With Stop, it returns why data
// stays only there, or nil. The order of the cases protects mail: all checks precede the steps that overwrite or delete the copy.
func NextStep(f UserFacts) (Step, error) {
	switch {
	case f.Unchanged, !f.needs(Mirror | Discard | DeleteUnmapped | DeleteEarlierOwner):
		return Stop, nil
	case f.Unmapped != nil:
		return f.nextForUnmapped()
	case f.OtherOwner != nil:
		return f.nextForEarlierOwner()

	case f.needs(RepairFiles):
		return RepairFiles, nil
	case f.needs(MirrorUnchanged):
		return MirrorUnchanged, nil
	case f.needs(LookUp):
		return LookUp, nil
	case f.Lost != nil && (!f.HasMissing || f.LostElsewhere): // otherwise after the copy of what is missing here
		return Stop, f.Lost
	case f.needs(DropFormerName):
		return DropFormerName, nil
	case f.needs(FindHome):
		return FindHome, nil
	case f.Unnoted != nil:
		return Stop, f.Unnoted
	case f.needs(ReadBoth):
		return ReadBoth, nil
	case f.HasMissing && f.Rootless != nil: // nothing shows whose folders these are
		return Stop, f.Rootless

	case f.needs(CopyMissing):
		return CopyMissing, nil
	case f.Lost != nil:
		return Stop, f.Lost
	case f.needs(CheckReplicated):
		return CheckReplicated, nil
	case !f.Replicated && f.needs(Rescue):
		return Rescue, nil
	case f.Unreadable != nil, f.Incomplete != nil, !f.Discard && !f.Rejoin:
		return Stop, cmp.Or(f.Unreadable, f.Incomplete)
	case f.Rejoin && f.AtSuccessor:
		return Mirror, nil
	}
	return Discard, nil
}

// nextForUnmapped is for a name that the map lacks. It needs no recovery if it was deleted before the failover, or had no late mail.
func (f UserFacts) nextForUnmapped() (Step, error) {
	onlyThere := f.Live && !f.Superseded && !f.Rescued && !f.HasAllMail
	deletes := f.Discard || f.Rejoin && f.Live // a replica keeps deleted folders as its backend does
	switch {
	case f.needs(ReadOld):
		return ReadOld, nil
	case onlyThere && f.needs(CheckSuperseded):
		return CheckSuperseded, nil
	case onlyThere && f.HasRoot && f.needs(RescueRenamed):
		return RescueRenamed, nil
	case onlyThere && f.HasRoot && f.Unreadable == nil && f.needs(CompareRenamed):
		return CompareRenamed, nil
	case onlyThere:
		return Stop, f.Unmapped
	case f.Unreadable != nil, !deletes, !f.HasFolders:
		return Stop, f.Unreadable
	case f.Live && !f.HasAllMail && f.needs(AwaitSecondCopy):
		return AwaitSecondCopy, nil
	case f.needs(CheckSetAside):
		return CheckSetAside, nil
	}
	return DeleteUnmapped, nil
}

// nextForEarlierOwner is for a name that now belongs to another mailbox. The copy goes only if its owner still has all that mail.
func (f UserFacts) nextForEarlierOwner() (Step, error) {
	deletes := f.Discard || f.Rejoin
	switch {
	case f.needs(RemoveRecords):
		return RemoveRecords, nil
	case f.needs(RescueRenamed):
		return RescueRenamed, nil
	case f.Rescued && !deletes && !f.HasMissing:
		return Stop, f.Unreadable
	case !deletes, f.HasMissing, f.Unreadable != nil:
		return Stop, f.OtherOwner
	case f.needs(CompareRenamed):
		return CompareRenamed, nil
	case !f.HasAllMail:
		return Stop, f.OtherOwner
	case f.needs(CheckSetAside):
		return CheckSetAside, nil
	}
	return DeleteEarlierOwner, nil
}
