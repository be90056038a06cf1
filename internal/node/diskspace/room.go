package diskspace

// Describe names the data directory and its disk's free space, for people. It returns "" if the node
// does not watch its disk.
func (w *Watch) Describe() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.cfg.on() || w.usage.TotalBytes == 0 {
		return ""
	}
	if w.cfg.Dir == "" {
		return w.usage.String()
	}
	return w.cfg.Dir + ": " + w.usage.String()
}

// Room returns how many bytes the node may still use before its disk is short of space, and how many
// that would be on an empty disk. A full disk has a room of 1 byte: 0 means that the room is unknown.
func (w *Watch) Room() (free, capacity uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	u := w.usage
	if !w.cfg.on() || u.TotalBytes == 0 {
		return 0, 0
	}
	limit := uint64(min(float64(u.TotalBytes)*w.cfg.Limits.Low/100, maxLowBytes))
	return max(u.FreeBytes, limit+1) - limit, max(u.TotalBytes, limit+1) - limit
}
