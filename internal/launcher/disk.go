package launcher

// DirsOf returns the directory where a disk is mounted (dir), and the directory that holds the disk's ext4 image file
// (below). below is empty for a tmpfs, which has no image.
func DirsOf(d *Disk) (dir, below string) { return d.dir, d.below }
