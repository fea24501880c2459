import { Holdfast } from "@holdfast-mq/client";
import { Controller, Injectable, Module, Param, Post } from "@nestjs/common";

@Injectable()
export class Mailer {
  send(to: string) {
    return `sent to ${to}`;
  }
}

@Injectable()
export class MailJobs {
  readonly welcome;
  private readonly queue;
  private readonly stop = new AbortController();
  private working?: Promise<void>;

  constructor(holdfast: Holdfast, mailer: Mailer) {
    this.queue = holdfast.queue("MAIL");
    this.welcome = this.queue.task("welcome", (to: string) => mailer.send(to));
  }

  onApplicationBootstrap() {
    this.working = this.queue.work({ signal: this.stop.signal });
  }

  async onModuleDestroy() {
    this.stop.abort();
    await this.working;
  }
}

@Controller("users")
export class UsersController {
  constructor(private readonly jobs: MailJobs) {}

  @Post(":name")
  async signUp(@Param("name") name: string) {
    return (await this.jobs.welcome.enqueue(name)).seq;
  }
}

@Module({
  controllers: [UsersController],
  providers: [{ provide: Holdfast, useFactory: () => new Holdfast() }, Mailer, MailJobs],
})
export class AppModule {}
