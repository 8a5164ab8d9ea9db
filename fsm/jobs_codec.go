package fsm

// The job commands and rows as they are logged, hashed and stored. Fields are only ever added at the end.

func (CreateJob) kind() kind     { return kindCreateJob }
func (AddJobItems) kind() kind   { return kindAddJobItems }
func (ControlJob) kind() kind    { return kindControlJob }
func (UpdateJobItem) kind() kind { return kindUpdateJobItem }

func appendUints[N uint32 | uint64](dst []byte, values ...N) []byte {
	for _, v := range values {
		dst = appendUint(dst, uint64(v))
	}
	return dst
}

func appendStrings(dst []byte, values ...string) []byte {
	for _, s := range values {
		dst = appendString(dst, s)
	}
	return dst
}

func (r *reader) uint32() uint32 { return uint32(r.uint()) }

func appendJobSpec(dst []byte, s JobSpec) []byte {
	dst = appendInt(appendStrings(dst, s.Kind, s.Title, s.By, s.Params), s.Created)
	l := s.Limits
	dst = appendUints(dst, l.Parallel, l.PerResource, l.Attempts, l.WindowStart, l.WindowEnd)
	return appendUints(dst, l.Delay, l.Interval, l.Rate)
}

func readJobSpec(r *reader) JobSpec {
	return JobSpec{Kind: r.string(), Title: r.string(), By: r.string(), Params: r.string(), Created: r.int(), Limits: JobLimits{
		Parallel: r.uint32(), PerResource: r.uint32(), Attempts: r.uint32(), WindowStart: r.uint32(), WindowEnd: r.uint32(),
		Delay: r.uint(), Interval: r.uint(), Rate: r.uint()}}
}

func appendItemSpec(dst []byte, s ItemSpec) []byte {
	dst = appendUints(appendStrings(dst, s.Name, s.Params), s.Size, uint64(len(s.Resources)))
	return appendStrings(dst, s.Resources...)
}

func readItemSpec(r *reader) ItemSpec {
	s := ItemSpec{Name: r.string(), Params: r.string(), Size: r.uint()}
	for n := r.count(); n > 0 && !r.failed; n-- {
		s.Resources = append(s.Resources, r.string())
	}
	return s
}

func appendItemReport(dst []byte, p ItemReport) []byte {
	dst = appendUint(appendStrings(dst, p.Step, p.Data, p.Error), p.Progress)
	return appendBool(appendBool(dst, p.Exclusive), p.Pinned)
}

func readItemReport(r *reader) ItemReport {
	return ItemReport{Step: r.string(), Data: r.string(), Error: r.string(), Progress: r.uint(), Exclusive: r.bool(), Pinned: r.bool()}
}

func appendJob(dst []byte, j Job) []byte {
	dst = append(appendJobSpec(appendUints(dst, j.ID), j.JobSpec), byte(j.State))
	return appendUints(appendUints(dst, j.Size, j.Progress, j.Busy, j.NextStart, j.Updated), j.Items[:]...)
}

func readJob(r *reader) Job {
	j := Job{ID: r.uint32(), JobSpec: readJobSpec(r), State: JobState(r.byte()),
		Size: r.uint(), Progress: r.uint(), Busy: r.uint(), NextStart: r.uint(), Updated: r.uint()}
	for i := range j.Items {
		j.Items[i] = r.uint32()
	}
	return j
}

func appendJobItem(dst []byte, it JobItem) []byte {
	dst = appendItemSpec(appendUints(dst, it.ID.Job, it.ID.N), it.ItemSpec)
	dst = appendString(append(appendItemReport(dst, it.ItemReport), byte(it.State)), it.Worker)
	return appendUints(appendUints(dst, it.Attempts, it.Failures), it.Due, it.Version)
}

func readJobItem(r *reader) JobItem {
	return JobItem{ID: ItemID{r.uint32(), r.uint32()}, ItemSpec: readItemSpec(r), ItemReport: readItemReport(r),
		State: ItemState(r.byte()), Worker: r.string(), Attempts: r.uint32(), Failures: r.uint32(), Due: r.uint(), Version: r.uint()}
}

func appendAddJobItems(dst []byte, c AddJobItems) []byte {
	dst = appendUints(dst, c.Job, uint32(len(c.Items)))
	for _, s := range c.Items {
		dst = appendItemSpec(dst, s)
	}
	return dst
}

func readAddJobItems(r *reader) AddJobItems {
	c := AddJobItems{Job: r.uint32()}
	for n := r.count(); n > 0 && !r.failed; n-- {
		c.Items = append(c.Items, readItemSpec(r))
	}
	return c
}

func readControlJob(r *reader) ControlJob {
	c := ControlJob{Job: r.uint32(), From: r.uint32(), Count: r.uint32(), Action: JobAction(r.byte())}
	if c.Action < StartJob || c.Action > RemoveJob {
		r.fail() // a new action needs a new version of the command, or replicas would differ
	}
	return c
}

func appendUpdateJobItem(dst []byte, c UpdateJobItem) []byte {
	dst = appendUints(appendUints(dst, c.ID.Job, c.ID.N), c.IfVersion, c.After)
	return appendItemReport(appendString(append(dst, byte(c.Action)), c.Worker), c.Report)
}

func readUpdateJobItem(r *reader) UpdateJobItem {
	c := UpdateJobItem{ID: ItemID{r.uint32(), r.uint32()}, IfVersion: r.uint(), After: r.uint(),
		Action: ItemAction(r.byte()), Worker: r.string(), Report: readItemReport(r)}
	if c.Action < AssignItem || c.Action > ReopenItem {
		r.fail() // as in readControlJob
	}
	return c
}
