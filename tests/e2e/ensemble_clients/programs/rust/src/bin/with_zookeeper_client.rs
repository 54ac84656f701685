//! One session of the crate `zookeeper-client`. test_libraries.py describes the commands.
use std::time::Duration;
use zookeeper_client::{Acls, Client, CreateMode, Error, EventType, OneshotWatcher};

async fn report(watcher: OneshotWatcher) {
    let event = watcher.changed().await;
    if event.event_type == EventType::NodeDataChanged {
        println!("event {}", event.path);
    }
}

async fn run(session: &Client, words: &[&str]) -> Result<String, Error> {
    let ephemeral = CreateMode::Ephemeral.with_acls(Acls::anyone_all());
    let private = CreateMode::Persistent.with_acls(Acls::creator_all());
    match *words {
        ["login", credential] => session.auth("digest", credential.as_bytes()).await?,
        ["ephemeral", path] => drop(session.create(path, b"", &ephemeral).await?),
        ["private", path] => drop(session.create(path, b"", &private).await?),
        ["version", path] => return Ok(session.get_data(path).await?.1.version.to_string()),
        ["set", path, version] => drop(session.set_data(path, b"", Some(version.parse().unwrap())).await?),
        ["watch", path] => drop(tokio::spawn(report(session.get_and_watch_data(path).await?.2))),
        _ => panic!("{words:?}"),
    }
    Ok(String::new())
}

// Reading the input blocks the main thread only; the session runs on the worker.
#[tokio::main(worker_threads = 1)]
async fn main() {
    let arguments: Vec<String> = std::env::args().collect();
    let timeout = Duration::from_millis(arguments[2].parse().unwrap());
    let session = Client::connector().with_session_timeout(timeout).connect(&arguments[1]).await.unwrap();
    println!("ok");
    for line in std::io::stdin().lines() {
        match run(&session, &line.unwrap().split(' ').collect::<Vec<_>>()).await {
            Ok(answer) => println!("ok {answer}"),
            Err(error) => println!("error {error}"),
        }
    }
}
