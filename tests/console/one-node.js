// Tests that share one node, and so need channels of different names. The last one needs a job that has run for
// a minute, which passes during the others.

import "./reading.js";
import "./layout.js";
import "./job-facts.js";
