package system

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// nodeCores lists the cores of the nodes for taskset. It is empty if they share all cores with the clients.
var nodeCores string

// SplitCores gives half of this process's cores to the nodes that start later. The others remain for this process and
// its other children, which are the clients and load balancers. It returns the two lists.
func SplitCores() (nodes, clients string, err error) {
	var all, own unix.CPUSet
	if err := unix.SchedGetaffinity(0, &all); err != nil {
		return "", "", err
	}
	if all.Count() < 2 {
		return "", "", errors.New("--split-cores requires at least 2 cores")
	}
	var cores []string
	for core := 0; len(cores) < all.Count(); core++ {
		if !all.IsSet(core) {
			continue
		}
		if cores = append(cores, strconv.Itoa(core)); len(cores) > all.Count()/2 {
			own.Set(core)
		}
	}
	runtime.GOMAXPROCS(own.Count())
	nodeCores = strings.Join(cores[:len(cores)/2], ",")
	return nodeCores, strings.Join(cores[len(cores)/2:], ","), confineThreads(&own)
}

// confineThreads repeats until it finds no new thread, because each inherits the cores of the one that creates it.
func confineThreads(cores *unix.CPUSet) error {
	confined := map[string]bool{}
	for before := -1; before < len(confined); {
		before = len(confined)
		threads, err := os.ReadDir("/proc/self/task")
		if err != nil {
			return err
		}
		for _, thread := range threads {
			id, _ := strconv.Atoi(thread.Name())
			if err := unix.SchedSetaffinity(id, cores); err != nil && err != unix.ESRCH {
				return fmt.Errorf("set the cores of thread %d: %w", id, err)
			}
			confined[thread.Name()] = true
		}
	}
	return nil
}
