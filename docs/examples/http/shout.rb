# frozen_string_literal: true

# Enqueues a job, and prints its result and a signed link to it: ruby shout.rb ID TEXT
require "erb"
require "json"
require "net/http"
require "openssl"

GATEWAY = ENV.fetch("GATEWAY_URL", "http://127.0.0.1:8222")

#: (*String | Integer) -> String
def route(*segments)
  "/v1/queues/#{segments.map { |segment| ERB::Util.url_encode(segment) }.join("/")}"
end

# Repeats the request after temporary errors, so an enqueue needs an Idempotency-Key.
#: (singleton(Net::HTTPRequest), String, ?Hash[String, String], ?String?) -> Hash[String, untyped]
def request(method, target, headers = {}, body = nil)
  uri = URI(GATEWAY + target)
  1.upto(5) do |try|
    message = method.new(uri, headers)
    message.basic_auth(ENV.fetch("NATS_USER"), ENV.fetch("NATS_PASSWORD")) if ENV.key?("NATS_USER")
    reply = Net::HTTP.start(uri.hostname, uri.port, use_ssl: uri.scheme == "https") { |http| http.request(message, body) }
    return JSON.parse(reply.body) if reply.is_a?(Net::HTTPSuccess)

    temporary = %w[429 502 503 504].include?(reply.code)
    raise temporary ? IOError : RuntimeError, "#{reply.code} #{reply.body}"
  rescue IOError, SystemCallError, Timeout::Error
    raise if try == 5

    sleep try
  end
end

#: (String, String, Integer, **String) -> String
def sign(method, path, seconds, **query)
  secret = ENV.fetch("HOLDFAST_LINK_SECRET").split.first
  query = query.merge(issued: Time.now.to_i, expires: Time.now.to_i + seconds)
  target = "#{path}?#{query.map { |name, value| "#{name}=#{ERB::Util.url_encode(value)}" }.join("&")}"
  "#{GATEWAY}#{target}&signature=#{OpenSSL::HMAC.hexdigest("SHA256", secret, "#{method} #{target}")}"
end

abort "usage: ruby shout.rb ID TEXT" unless ARGV.size == 2
id, text = ARGV
headers = { "Content-Type" => "application/json", "Idempotency-Key" => id }
job = request(Net::HTTP::Post, route("TEXT", "tasks", "shout"), headers, JSON.generate(text))
until %w[done dead cancelled].include?(job["state"])
  job = request(Net::HTTP::Get, "#{route("TEXT", "jobs", job["seq"])}?wait=30s")
end
abort "the job is #{job["state"]}: #{job["error"]}" unless job["state"] == "done"
puts job["result"], sign("GET", route("TEXT", "ids", id), 3600)
