"""These alerts concern the leader and the members."""

from wolfscale.api.findings.texts.alert import Alert, error, info, warning

_SLOW = (
    "The cluster avoids the member until it has recovered. If it keeps leading, its messages say why; then "
    "run `wolfscale switch-over`"
)
_NO_MARGIN = "{remedy}. Stop no other voter until then"


class NoWrites(Alert):
    """These alerts say why the cluster, or one node, takes no writes."""

    NO_MAJORITY = error(
        "there is no leader, so nothing can be written: {voters_up}, and an election needs {majority}",
        "start {nodes}, or repair the network between the members. If a majority of the machines is lost "
        "for good, see Disasters in docs/troubleshooting.md",
        note="[Reads fail too](consistency.md#without-a-majority), unless their level allows old rows.",
    )
    CUT_OFF = error(
        "{node} does not hear from {leader}, which leads {followers}, so only the clients of {node} cannot "
        "write",
        "send these clients to another member, and repair the network between {node} and {leader}. Each "
        "must reach the other's peer port",
    )
    ELECTION = error(
        "no leader is known, so writes wait for an election",
        "an election takes a second or two. If this lasts, check that the members reach each other's peer "
        "ports",
        note="The machines may also be overloaded.",
    )
    LEADER_NOT_RESPONDING = error(
        "{leader} leads, but is not responding", "wait: the other voters elect a new leader"
    )
    LEADER_NOT_READY = warning(
        "{leader} leads, but its MariaDB is still {state}, so writes wait",
        "wait until its MariaDB has applied the log, which normally takes a few seconds at most",
        note="Restart nothing, and watch its `lag` fall.",
    )
    WITNESS_LEADS = warning(
        "{leader} leads, but is a witness, so writes wait",
        "start any voter that is down. The witness transfers leadership as soon as a voter with a MariaDB "
        "has caught up",
    )
    LEADER_NOT_SERVING = error(
        "{leader} leads, but its MariaDB is in state '{state}', so nothing can be written",
        "start any voter that is down, so that {leader} can transfer leadership to it. Otherwise read in "
        "the messages of {leader} why its MariaDB does not serve",
    )
    LEADER_OUTDATED = error(
        "{node} leads with MariaDB {version} and cannot apply what {newer} wrote, so nothing can be written",
        "start a member with MariaDB {newer}, or upgrade the packages of {node} and restart its node",
        note="See [how to upgrade MariaDB](operations.md#upgrade-mariadb).",
    )
    LOCKED = warning(
        "writes wait for a lock of {session} on the MariaDB of {node}; the wait has lasted {time}",
        "a backup or a long statement releases the lock when it ends. To end the wait now, stop that "
        "program, or KILL its connection",
        note="The usual cause is `FLUSH TABLES WITH READ LOCK`. `KILL` works if the program is connected "
        "through a node.",
    )


class Members(Alert):
    """These alerts concern members that are down, slow or unreachable, and the cluster's votes."""

    DOWN = warning(
        "{node} ({address}) has not been heard from{more}",
        "start WolfScale on {node}, or repair the network to it. If its machine is lost for good, start a "
        "new node with the same id, or run `wolfscale remove {node}`",
        note="[Replacing](operations.md#replace-a-lost-machine) or removing a member needs a majority.",
    )
    DOWN_WITHOUT_MAJORITY = DOWN.with_step("start WolfScale on {node}, or repair the network to it")
    NO_MARGIN = warning(
        "the cluster has a majority, but would stop taking writes if another voter failed: {voters_up}{more}",
        _NO_MARGIN,
        note="The remedy is to start the voters that are down, and to repair the disk or network of any "
        "that `cannot acknowledge commits`.",
    )
    COMMITS_WAIT = warning(
        "the leader lacks a majority, so commits wait: {voters_up}{more}",
        _NO_MARGIN,
        note="The remedy is to start the voters that are down, or to repair their disks or network.",
    )
    SLOW_DISK = warning(
        "{node} is slow because of its disk; a sync now takes {delays}",
        f"look for a failing or throttled disk, or other programs that use it. {_SLOW}",
        note="`iostat -x 1` shows the disk's load. See [why a slow leader stays](#when-a-slow-leader-stays).",
    )
    SLOW_PROCESSOR = warning(
        "{node} is slow because of its processor; the scheduling delay is now {delays}",
        f"look for swapping, a CPU limit, or other programs on the machine. {_SLOW}",
        note="`vmstat 1` shows the machine's load.",
    )
    NO_SUCCESSOR = error(
        "no other member could take over from {leader}, so writes would stop if it failed",
        "start another voter that has a MariaDB, or let one finish its recovery or clone. Do not stop "
        "{leader} until then",
    )
    DOUBTFUL_EVENTS = warning(
        "these scheduled events are disabled, since they may have run just before a failover or a restore: "
        "{events}",
        "check in the data whether each has done its work. Then drop it, or give it a status with ALTER "
        "EVENT ... ENABLE or DISABLE. A one-time event whose time has passed runs when it is enabled",
        note="MariaDB does not log that it has run an event. A restore also names an event that was being "
        "changed when its backup ended. See [scheduled events](operations.md#scheduled-events).",
    )
    SLOW_FAILOVER = warning(
        "a failover would take about {time} now, since even the best follower, {node}, lags that far{more}",
        "wait if the followers are applying a long statement. Otherwise check their disks and load. Do not "
        "stop the leader until they have caught up",
        note="The alert appears above 10 s. If it [names a statement](#which-statement-causes-the-lag), "
        "have its owner [split that job](migrations.md#split-a-large-job).",
    )
    CUT_APART = warning(
        "{node} and {other} are up, but cannot reach each other",
        "repair the network between {address} and {other_address}. While one of the two leads, the other "
        "does not get the log",
    )
    CUT_ONE_WAY = warning(
        "{node} is up, but its connections to {other} fail",
        "check the firewalls and routes, so that {node} can connect to {address}",
    )
    UNREACHABLE = warning(
        "{node} cannot reach {other} ({address}): {reason}{more}",
        "repair the network to {other}, which is running. The other machines must be able to connect to its "
        "peer port, at the advertise_address in its configuration",
        note="If the reason names the MTU, "
        "[large packets are lost](troubleshooting.md#large-packets-are-lost).",
    )
    WITHOUT_LEADER = warning(
        "{node} does not hear from the leader {leader}, so it does not get the log, and its clients cannot "
        "write",
        "repair the network between {node} and {leader}. Each must reach the other's peer port",
        note="Send its clients to another member meanwhile.",
    )
    NO_SESSIONS = warning(
        "the proxy of {node} cannot open sessions on the leader, so its clients cannot write: {reason}",
        "read the log of {node}, and check that it can make new connections to the leader's peer port",
        note="A firewall or a certificate can prevent new connections while older ones continue.",
    )
    ONE_VOTER = info(
        "the cluster has only one voter, so it cannot fail over, and depends on that machine's disk",
        "start two more nodes with this one in their [cluster] peers. They join and clone the data",
        note="See [how to add a node](operations.md#add-a-node).",
    )
    EVEN_VOTERS = info(
        "the cluster tolerates {failures} with {number} voters, just as it would with {one_fewer}",
        "add one more voter. A witness (witness = true in [node]) is enough, and needs no MariaDB",
    )
    NO_VOTE_YET = info(
        "{node} has no vote yet{more}", "wait: it gets its vote when its MariaDB has caught up"
    )
    REPLACED = error(
        "{node} was replaced, and serves no clients: {reason}",
        "point clients at the new cluster. If you need the commits that only this node has, run "
        "`wolfscale backup` here. Then empty the node and let it join again, as docs/troubleshooting.md "
        "describes",
        note="Somebody ran `wolfscale take-over` [while this member was away]"
        "(troubleshooting.md#when-old-members-return). The member closes its MySQL port, ends its sessions, "
        "refuses standalone proxies, and responds with 503 to `/health`, `/query`, `/write/…` and `/ids`. "
        "Its MariaDB keeps its data, as a read-only replica. The member tells the other old members, and "
        "remembers the takeover over restarts.",
    )
    JOINING = warning(
        "{node} is not a member of a cluster yet{more}",
        "wait while it asks its peers to let it join. If this lasts, check [cluster] peers and the secret "
        "in its configuration, and read the node's messages",
        note="`wolfscale info` shows the configuration.",
    )
    UNSTABLE = warning(
        "leadership changed {number} times within {time}",
        "writes pause at each change. Unless these were switchovers, check the members' load, disks and "
        "network. On slow machines, raise election_timeout_ms in [cluster]",
        note="`wolfscale history` shows the causes.",
    )
