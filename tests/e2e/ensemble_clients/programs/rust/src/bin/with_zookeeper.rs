//! One session of the crate `zookeeper`. test_libraries.py describes the commands.
use std::time::Duration;
use zookeeper::{Acl, CreateMode, WatchedEvent, WatchedEventType, ZkResult, ZooKeeper};

fn report(event: WatchedEvent) {
    if let (WatchedEventType::NodeDataChanged, Some(path)) = (event.event_type, event.path) {
        println!("event {path}");
    }
}

fn run(session: &ZooKeeper, words: &[&str]) -> ZkResult<String> {
    match *words {
        ["login", credential] => session.add_auth("digest", credential.into())?,
        ["ephemeral", path] => drop(session.create(path, vec![], Acl::open_unsafe().clone(), CreateMode::Ephemeral)?),
        ["private", path] => drop(session.create(path, vec![], Acl::creator_all().clone(), CreateMode::Persistent)?),
        ["version", path] => return Ok(session.get_data(path, false)?.1.version.to_string()),
        ["set", path, version] => drop(session.set_data(path, vec![], Some(version.parse().unwrap()))?),
        ["watch", path] => drop(session.get_data_w(path, report)?),
        _ => panic!("{words:?}"),
    }
    Ok(String::new())
}

fn main() {
    let arguments: Vec<String> = std::env::args().collect();
    let timeout = Duration::from_millis(arguments[2].parse().unwrap());
    let session = ZooKeeper::connect(&arguments[1], timeout, |_: WatchedEvent| {}).unwrap();
    session.exists("/", false).unwrap(); // `connect` does not wait for the session
    println!("ok");
    for line in std::io::stdin().lines() {
        match run(&session, &line.unwrap().split(' ').collect::<Vec<_>>()) {
            Ok(answer) => println!("ok {answer}"),
            Err(error) => println!("error {error}"),
        }
    }
}
