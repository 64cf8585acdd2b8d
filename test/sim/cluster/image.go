package cluster

import (
	"errors"
	"fmt"
	"path/filepath"

	"warren/test/harness/fault"
)

// DiskImage is a crash-consistent copy of a node's disk, like a volume snapshot. It can be restored many times.
type DiskImage struct {
	machine *machine
	dir     string
	disk    *disk
}

// SnapshotDisk copies the disk of the node with the given number, without disturbing the node. The copy has all
// synced writes, and a random part of the others.
func (c *Cluster) SnapshotDisk(node int) *DiskImage {
	image := &DiskImage{}
	c.runQuiesced(func() {
		m := c.machines[node-c.base-1]
		c.journal.addEvent("the disk of %s is copied", m.name)
		image.machine = m
		image.dir, image.disk = c.copyFiles(m, m.dir, m.disk, powerOffTorn)
	})
	return image
}

// SnapshotDisks copies the disks of all members, within a microsecond.
func (c *Cluster) SnapshotDisks() (images []*DiskImage) {
	for _, m := range c.currentMembers() {
		images = append(images, c.SnapshotDisk(m.number))
	}
	return images
}

// RestoreDisks kills the nodes of the images at one instant, and starts them from the images. It does not wait for
// them; see Heal. A node that Kill has stopped stays down until its restart.
func (c *Cluster) RestoreDisks(images ...*DiskImage) {
	defer c.endFault(c.beginFault(fault.Fault{Kind: fault.KillAll}))
	var machines []*machine
	for _, image := range images {
		machines = append(machines, image.machine)
	}
	c.crash(killed, machines...)
	for _, image := range images {
		c.replaceDisk(image)
	}
	for _, m := range machines {
		c.release(m)
	}
}

func (c *Cluster) replaceDisk(image *DiskImage) {
	c.mu.Lock()
	defer c.mu.Unlock()
	m := image.machine
	c.restored = true
	c.journal.addEvent("the disk of %s is restored", m.name)
	m.dir, m.disk = c.copyFiles(m, image.dir, image.disk, killed)
}

func (c *Cluster) wasRestored() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.restored
}

// copyFiles returns a new directory and disk for m, with the data of dir and d that survives a crash. The caller
// holds c.mu.
func (c *Cluster) copyFiles(m *machine, dir string, d *disk, mode crashMode) (string, *disk) {
	m.copies++
	newDir := filepath.Join(c.dir, fmt.Sprintf("%s.%d", m.name, m.copies))
	copied, err := d.afterCrash(mode, dir, newDir)
	err = errors.Join(err, copyDir(dir, newDir))
	if err != nil {
		panic(fmt.Sprintf("the simulator cannot copy the files of %s: %v", m.name, err))
	}
	return newDir, copied
}
