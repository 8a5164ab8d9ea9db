package merge

import "slices"

// OptionOf returns an option's value for the service that runs a program, preferring one that other hosts can reach.
// If there is no such service, it returns the value without overrides. Defaults are as for Option.
func (s *Server) OptionOf(program, name string) string {
	if program == "imapd" {
		return s.Option(name)
	}

	all := s.running(program)
	public := filter(all, func(e *entry) bool { return e.address().public() })
	if best := slices.Concat(public, all); len(best) > 0 {
		return s.value(best[0].scope(), name)
	}
	return s.value(scope{conf: s.main}, name)
}
