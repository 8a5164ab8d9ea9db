package mbox

// RenamedView is a View that knows the servers that an operator has renamed.
type RenamedView interface {
	CurrentName(Server) Server
}

// CurrentName returns the name that a server has in a view's locations.
func CurrentName(v View, server Server) Server {
	if renamed, ok := v.(RenamedView); ok {
		return renamed.CurrentName(server)
	}
	return server
}
