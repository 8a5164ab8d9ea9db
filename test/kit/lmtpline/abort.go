package lmtpline

// Abort closes the connection without QUIT. Unlike the other methods, it may be called during a delivery, which then fails.
func (c *Conn) Abort() { c.net.Close() }
