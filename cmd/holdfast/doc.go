// Command holdfast runs and looks after nodes of the queue.
//
// # Commands
//
//	serve            a node, until a signal
//	dev              a throwaway node for development and tests
//	queue add        create a job queue with its dead-letter stream and a consumer
//	queue edit       change the settings of a queue and its consumer
//	queue ls         list the job queues
//	queue info       show a queue's settings, and its jobs by state
//	queue stats      show the outcomes, wait and run times of its tasks
//	queue workers    list its workers and their jobs
//	queue peek       show stored jobs without taking them
//	queue dead       show dead letters
//	queue schedules  list the recurring jobs
//	queue service add
//	                 give tasks to a consumer of their own
//	queue service rm return them to the default consumer
//	queue redrive    move dead letters back into their queue
//	queue pause      stop delivering jobs
//	queue resume     deliver them again
//	queue cancel     remove jobs by sequence or subject
//	queue purge      remove all jobs, dead letters or records
//	queue release    free the keys that removed jobs still hold
//	queue rm         delete a queue, its dead-letter stream and its history
//	job add          enqueue a job, or one for each line of standard input
//	job info         show a job and why it waits or failed, or a batch
//	job ls           list or count jobs
//	job wait         wait until a job or a batch ends
//	job cancel       cancel jobs or a batch
//	job run          run waiting jobs now, or at another time
//	job rerun        run jobs that have ended again, as new jobs
//	job finish       end jobs as done without running them
//	job signal       send a named value to a job
//	job send         send a message to a workflow
//	job forget       make a workflow repeat a saved step
//	job skip         count dead jobs as done, and resume those that died because of them
//	schedule add     create or replace a recurring job
//	schedule ls      list the schedules with their next firings
//	schedule run     enqueue the job of a schedule now
//	schedule pause   stop firing a schedule
//	schedule resume  fire it again
//	schedule rm      delete a schedule
//	work             run a program, or call a URL, for each job of a queue
//	outbox           publish the rows of a PostgreSQL table as jobs
//	import           copy streams and their consumers from a JetStream server
//	demo             three nodes, clients, kill -9, and a count of what was lost
//	cluster local    three or more nodes on this machine, until a signal
//	cluster status   how the groups stand, as one node sees them
//	cluster members  the nodes and what they are in the groups
//	cluster transfer hand a group to another node
//	cluster groups   show or change the number of groups
//	cluster move     move streams to another group
//	cluster accept-clock
//	                 say that the wall clocks are right; --backwards repairs a clock that is ahead
//	cluster ok-to-stop
//	                 exit 0 only if every group keeps a majority without a node
//	cluster remove   take a node out
//	cluster recover  continue with one node, in every group or in some, after the majority was lost for good
//	cluster drop-group
//	                 give up a group that has no survivor
//	health           exit 0 only if the local node is ready
//	leave            take the asked node out, and stop it
//	backup           write a backup of a running cluster
//	restore          build a node of a new cluster from a backup, or from a part of it
//	check, dump      the files of a node that is stopped
//	salvage          copies out of them what verifies
//	secret new       print a new cluster secret
//	completion       print a completion script for a shell
//	version
//
// # Settings
//
// A setting of serve is taken from the flag, else from the environment, else from the file of --config, else
// it is the default of node.Config. The file is YAML, its keys are the names of the flags; a key it does not
// know is refused. With --check-config, serve validates the settings, prints the effective ones and exits.
//
// # Signals and exit codes
//
// The first SIGTERM or SIGINT stops a node gracefully: its vote and leaderships move, every publish is answered.
// The second one ends the process at once; if the node is waiting for its copies to be replaced, it ends only that wait.
// A node reloads the cluster secret, the admin tokens, certificates and --nats-config when they change, and on SIGHUP.
//
//	0    done, or stopped in order
//	1    failed
//	2    wrong usage or configuration, or the cluster rejected the node
//	3    check, dump, salvage, backup or restore found corruption
//	4    a node that ran could not go on, because its disk failed, was full or hung; the last line of the log
//	     names the file. What it acknowledged is safe on the others: start it again, on a disk that works
//	5-8  job wait: the job is dead, was cancelled, outlasted --timeout, or ended with an unknown outcome
//	130  ended at once by SIGINT, 143 by SIGTERM
package main
