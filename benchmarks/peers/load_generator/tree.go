// The znodes that the loads work on. The first run on an ensemble creates them.

package main

import "fmt"

const (
	rootPath    = "/loads"
	dataPath    = rootPath + "/data"
	listedPath  = rootPath + "/listed"
	homesPath   = rootPath + "/homes"
	lockPath    = rootPath + "/lock"
	watchedPath = rootPath + "/watched"

	dataZnodes     = 10_000
	listedChildren = 1_000
	createsAtOnce  = 400
)

var dataPaths = numberedPaths(dataPath+"/node-%06d", dataZnodes)

func numberedPaths(format string, count int) []string {
	paths := make([]string, count)
	for number := range paths {
		paths[number] = fmt.Sprintf(format, number)
	}
	return paths
}

func createTree(server string) {
	s := openSession(server)
	defer s.close()
	s.request(opExists).string(watchedPath).bool(false)
	s.flush()
	if _, found := s.responseOrNoNode(); found {
		return
	}
	createAll(s, []string{rootPath, dataPath, listedPath, homesPath, lockPath})
	createAll(s, dataPaths)
	createAll(s, numberedPaths(listedPath+"/member-%010d", listedChildren))
	createAll(s, []string{watchedPath})
}

// createAll gives each znode its index in the paths as its value.
func createAll(s *session, paths []string) {
	for number, path := range paths {
		s.request(opCreate).create(path, value{znode: int64(number)}, persistent)
		if s.unanswered() == createsAtOnce || number == len(paths)-1 {
			s.call()
		}
	}
}

// createHome returns a new parent for the znodes of one client.
func createHome(s *session) string {
	s.request(opCreate).create(homesPath+"/client-", value{}, persistentSequential)
	body := s.call()
	return string(body.buffer())
}
