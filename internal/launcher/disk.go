package launcher

// DirsOf returns where a disk is mounted, and where the file with its ext4 is. below is empty for a tmpfs.
func DirsOf(d *Disk) (dir, below string) { return d.dir, d.below }
