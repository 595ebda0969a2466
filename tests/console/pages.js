// The tests that share one cluster of three nodes and a host. The last ones kill nodes.

import "./access.js";
import "./events.js";
import "./managing.js";
import "./troubles.js";
import "./jobs.js";
import "./failover.js";
