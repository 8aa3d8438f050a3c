// Chooses the node for a new connection by its role (nginx.conf).
const NODES = [
    { postgres: '10.0.2.11:5432', http: '10.0.2.11:8080' },
    { postgres: '10.0.2.12:5432', http: '10.0.2.12:8080' },
    { postgres: '10.0.2.13:5432', http: '10.0.2.13:8080' },
];

function answersOk(node, path) {
    return ngx.fetch(`http://${node.http}${path}`).then(reply => reply.status === 200, () => false);
}

// The nodes are asked together, so a silent one costs a connection at most one js_fetch_timeout.
async function nodesFor(path) {
    const answers = await Promise.all(NODES.map(node => answersOk(node, path)));
    return NODES.filter((node, i) => answers[i]);
}

function connect(session, nodes) {
    if (nodes.length === 0) {
        session.deny();
        return;
    }
    session.variables.node = nodes[Math.floor(Math.random() * nodes.length)].postgres;
    session.allow();
}

async function chooseForWrites(session) {
    const primaries = await nodesFor('/primary');
    connect(session, primaries);
}

async function chooseForReads(session) {
    let nodes = await nodesFor('/replica?lag=16MB');
    if (nodes.length === 0) {
        nodes = await nodesFor('/primary');
    }
    connect(session, nodes);
}

export default { chooseForWrites, chooseForReads };
