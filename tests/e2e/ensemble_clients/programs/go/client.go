// One session of go-zookeeper. test_libraries.py describes the commands.
package main

import (
	"bufio"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/go-zookeeper/zk"
)

func number(text string) int {
	value, err := strconv.Atoi(text)
	if err != nil {
		panic(err)
	}
	return value
}

func run(session *zk.Conn, words []string) (answer string, err error) {
	switch path := words[1]; words[0] {
	case "login":
		err = session.AddAuth("digest", []byte(words[1]))
	case "ephemeral":
		_, err = session.Create(path, nil, zk.FlagEphemeral, zk.WorldACL(zk.PermAll))
	case "private":
		_, err = session.Create(path, nil, 0, zk.AuthACL(zk.PermAll))
	case "version":
		var stat *zk.Stat
		if _, stat, err = session.Get(path); err == nil {
			answer = fmt.Sprint(stat.Version)
		}
	case "set":
		_, err = session.Set(path, nil, int32(number(words[2])))
	case "watch":
		var events <-chan zk.Event
		if _, _, events, err = session.GetW(path); err == nil {
			go func() {
				if event := <-events; event.Type == zk.EventNodeDataChanged {
					fmt.Println("event", event.Path)
				}
			}()
		}
	default:
		panic(words[0])
	}
	return
}

func main() {
	timeout := time.Duration(number(os.Args[2])) * time.Millisecond
	session, states, err := zk.Connect(strings.Split(os.Args[1], ","), timeout)
	if err != nil {
		panic(err)
	}
	for (<-states).State != zk.StateHasSession {
	}
	fmt.Println("ok")
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		if answer, err := run(session, strings.Fields(input.Text())); err != nil {
			fmt.Println("error", err)
		} else {
			fmt.Println("ok", answer)
		}
	}
}
