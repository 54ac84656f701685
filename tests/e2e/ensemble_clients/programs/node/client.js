// One session of node-zookeeper-client. test_libraries.py describes the commands.
const { once } = require('events');
const readline = require('readline');
const { ACL, CreateMode, Event, createClient } = require('node-zookeeper-client');

const session = createClient(process.argv[2], { sessionTimeout: Number(process.argv[3]) });

function call(method, ...values) {
  return new Promise((resolve, reject) => {
    session[method](...values, (error, ...results) => (error ? reject(error) : resolve(results)));
  });
}

function report(event) {
  if (event.type === Event.NODE_DATA_CHANGED) console.log('event', event.path);
}

const commands = {
  login: (credential) => session.addAuthInfo('digest', Buffer.from(credential)),
  ephemeral: (path) => call('create', path, CreateMode.EPHEMERAL),
  private: (path) => call('create', path, ACL.CREATOR_ALL_ACL),
  version: async (path) => (await call('getData', path))[1].version,
  set: (path, version) => call('setData', path, Buffer.from('x'), Number(version)),
  watch: (path) => call('getData', path, report),
};

async function main() {
  session.connect();
  await once(session, 'connected');
  console.log('ok');
  for await (const line of readline.createInterface({ input: process.stdin })) {
    const [name, ...words] = line.split(' ');
    try {
      const result = await commands[name](...words);
      console.log('ok', name === 'version' ? String(result) : '');
    } catch (error) {
      console.log('error', String(error));
    }
  }
  process.exit();
}

main();
