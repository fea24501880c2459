<?php
// Enqueues a job, and prints its result and a signed link to it: php shout.php ID TEXT
declare(strict_types=1);

define('GATEWAY', getenv('GATEWAY_URL') ?: 'http://127.0.0.1:8222');

function route(string ...$segments): string
{
    return '/v1/queues/' . implode('/', array_map('rawurlencode', $segments));
}

/**
 * Repeats the request after temporary errors, so an enqueue needs an Idempotency-Key.
 *
 * @param list<string> $headers
 * @return array<string, mixed>
 */
function request(string $method, string $target, array $headers = [], string $body = ''): array
{
    if (preg_grep('/[\r\n]/', $headers)) {
        throw new InvalidArgumentException('a header cannot have a line break');
    }
    if (getenv('NATS_USER')) {
        $headers[] = 'Authorization: Basic ' . base64_encode(getenv('NATS_USER') . ':' . getenv('NATS_PASSWORD'));
    }
    $options = ['method' => $method, 'header' => $headers, 'content' => $body, 'ignore_errors' => true, 'timeout' => 60];
    for ($try = 1; ; $try++) {
        $reply = @file_get_contents(GATEWAY . $target, false, stream_context_create(['http' => $options]));
        $status = $reply === false ? 0 : (int) explode(' ', $http_response_header[0])[1];
        if ($status === 200 || $status === 202) {
            return json_decode($reply, true, flags: JSON_THROW_ON_ERROR);
        }
        if ($try === 5 || !in_array($status, [0, 429, 502, 503, 504], true)) {
            throw new RuntimeException($reply === false ? error_get_last()['message'] : "$status $reply");
        }
        sleep($try);
    }
}

/** @param array<string, string> $query */
function sign(string $method, string $path, int $seconds, array $query = []): string
{
    $secret = strtok((string) getenv('HOLDFAST_LINK_SECRET'), " \t\r\n")
        ?: throw new RuntimeException('HOLDFAST_LINK_SECRET is not set');
    $query = [...$query, 'issued' => time(), 'expires' => time() + $seconds];
    $target = $path . '?' . http_build_query($query, '', '&', PHP_QUERY_RFC3986);
    return GATEWAY . $target . '&signature=' . hash_hmac('sha256', "$method $target", $secret);
}

if ($argc !== 3) {
    fwrite(STDERR, "usage: php shout.php ID TEXT\n");
    exit(1);
}
[, $id, $text] = $argv;
$arguments = json_encode($text, JSON_THROW_ON_ERROR | JSON_UNESCAPED_UNICODE);
$job = request('POST', route('TEXT', 'tasks', 'shout'), ['Content-Type: application/json', "Idempotency-Key: $id"], $arguments);
do {
    $job = request('GET', route('TEXT', 'jobs', (string) $job['seq']) . '?wait=30s');
} while (!in_array($job['state'], ['done', 'dead', 'cancelled'], true));
if ($job['state'] !== 'done') {
    throw new RuntimeException("the job is {$job['state']}: " . ($job['error'] ?? ''));
}
echo $job['result'], "\n", sign('GET', route('TEXT', 'ids', $id), 3600), "\n";
